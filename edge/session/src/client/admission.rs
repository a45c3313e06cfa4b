//! The developer key that RTMFP clients may have to present.

use amf::Value;
use model::url::{Url, split_query};
use node::config::Secret;
use session::Connect;

/// Whether a client presents the key: as a string argument of `connect`, as a segment of its URL's path, or
/// as `developerKey` in a query.
pub(super) fn has_key(connect: &Connect, key: &Secret) -> bool {
    let url = Url::parse(&connect.tc_url).unwrap_or_default();
    let segments = url.path().split('/');
    let arguments = connect.args.iter().filter_map(Value::as_str);
    let queries = [split_query(&connect.tc_url).1, &connect.query];
    let values = queries.map(|query| model::url::values(query, "developerKey"));
    // All candidates are compared, so that the time reveals nothing.
    arguments
        .chain(segments)
        .chain(values.into_iter().flatten())
        .fold(false, |found, text| key.is(text.as_bytes()) | found)
}

#[cfg(test)]
mod tests {
    use model::{AppInstance, AppName, InstanceName, VhostName};
    use session::event::{Capabilities, ObjectEncoding};

    use super::*;

    fn connect(tc_url: &str, args: Vec<Value>) -> Connect {
        Connect {
            at: AppInstance {
                vhost: VhostName::default_vhost(),
                app: AppName::new("live").unwrap(),
                instance: InstanceName::default_instance(),
            },
            host: String::new(),
            query: String::new(),
            tc_url: tc_url.to_owned(),
            page_url: String::new(),
            swf_url: String::new(),
            flash_ver: String::new(),
            encoding: ObjectEncoding::Amf0,
            capabilities: Capabilities::default(),
            session: None,
            object: Value::Null,
            args,
        }
    }

    #[test]
    fn a_key_is_found_wherever_clients_put_it() {
        for (url, args) in [
            ("rtmfp://host/live", vec![Value::from("k3y")]),
            ("rtmfp://host/live", vec![Value::Null, Value::from("k3y")]),
            ("rtmfp://host/k3y", vec![]),
            ("rtmfp://host/k3y/room", vec![]),
            ("rtmfp://host/live/k3y/?a=b", vec![]),
            ("rtmfp://host/live?a=b&developerKey=k3y", vec![]),
        ] {
            assert!(has_key(&connect(url, args), &Secret::new("k3y")), "{url}");
        }
    }

    #[test]
    fn a_similar_text_is_not_the_key() {
        for (url, args) in [
            ("rtmfp://k3y/live", vec![Value::from("k3Y")]),
            ("rtmfp://host/k3", vec![Value::from("")]),
            ("rtmfp://host/k3y0", vec![Value::Number(1.0)]),
            ("rtmfp://host/live?developer=k3y", vec![]),
            ("", vec![]),
        ] {
            assert!(!has_key(&connect(url, args), &Secret::new("k3y")), "{url}");
        }
    }
}
