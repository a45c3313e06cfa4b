//! The arguments of a call: by position over RTMP, by name over HTTP.

use amf::Value;
use model::{AppInstance, AppName, VhostName};

use super::info::{Code, Info};

/// The arguments of a call.
#[derive(Clone, Debug, Default)]
pub(super) struct Arguments {
    /// In order. Those of HTTP have names.
    all: Vec<(String, Value)>,
    are_named: bool,
}

/// An argument that a method has.
pub(super) struct Parameter {
    /// Its place, from 0.
    place: usize,
    /// Names that tools use in addresses, in small letters. The first is that of the documentation.
    names: &'static [&'static str],
}

pub(crate) const APP: Parameter = Parameter {
    place: 0,
    names: &["app", "appname", "appinst", "instance"],
};
pub(crate) const EDGE: Parameter = Parameter {
    place: 1,
    names: &["groupid", "groupnumber", "edge"],
};
pub(crate) const INSTANCE: Parameter = Parameter {
    place: 0,
    names: &["appinst", "instance", "appinstance", "app", "appname"],
};
pub(crate) const CLIENT: Parameter = Parameter {
    place: 1,
    names: &["clientid", "userid", "client", "user", "id"],
};
pub(crate) const STREAM: Parameter = Parameter {
    place: 1,
    names: &["stream", "streamname", "name"],
};
pub(crate) const STREAM_IDS: Parameter = Parameter {
    place: 1,
    names: &["streamids", "streamid", "ids", "id"],
};
pub(crate) const OBJECT: Parameter = Parameter {
    place: 1,
    names: &["sharedobject", "soname", "so", "name"],
};
pub(crate) const PERSISTENCE: Parameter = Parameter {
    place: 2,
    names: &["persistence", "persistent"],
};
pub(crate) const SCOPE: Parameter = Parameter {
    place: 0,
    names: &["scope", "appinst", "app"],
};
pub(crate) const METHOD: Parameter = Parameter {
    place: 1,
    names: &["method", "methodname", "function"],
};

impl Arguments {
    /// Those of a call over RTMP.
    pub(crate) fn in_order(values: Vec<Value>) -> Self {
        Self {
            all: values
                .into_iter()
                .map(|value| (String::new(), value))
                .collect(),
            are_named: false,
        }
    }

    /// Those of an address.
    pub(super) fn named(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let pairs = pairs.into_iter();
        Self {
            all: pairs
                .map(|(name, value)| (name.to_ascii_lowercase(), value.into()))
                .collect(),
            are_named: true,
        }
    }

    fn find(&self, parameter: &Parameter) -> Option<usize> {
        let is_given =
            |place: &usize| !matches!(self.all[*place].1, Value::Undefined | Value::Null);
        if !self.are_named {
            return Some(parameter.place)
                .filter(|place| *place < self.all.len())
                .filter(is_given);
        }
        let by_name = |name: &&str| self.all.iter().position(|(given, _)| given == name);
        parameter.names.iter().find_map(by_name)
    }

    /// The text of an argument; `None` if it is missing or empty.
    pub(super) fn text(&self, parameter: &Parameter) -> Option<String> {
        let (_, value) = &self.all[self.find(parameter)?];
        let text = match value.as_str() {
            Some(text) => text.trim().to_owned(),
            None => match (value.as_f64(), value.as_bool()) {
                (Some(number), _) => number.to_string(),
                (None, Some(flag)) => flag.to_string(),
                (None, None) => return None,
            },
        };
        (!text.is_empty()).then_some(text)
    }

    /// The text of an argument that the method needs.
    pub(crate) fn need(&self, parameter: &Parameter) -> Result<String, Info> {
        self.text(parameter).ok_or_else(|| {
            let name = parameter.names.first().copied().unwrap_or_default();
            let place = parameter.place + 1;
            let why = format!("Argument {place} ({name}) is missing.");
            Info::error(Code::BadValue, why)
        })
    }

    /// The instance that is named like `live`, `live/_definst_` or `chat/room1`.
    pub(super) fn instance(&self) -> Result<AppInstance, Info> {
        instance(&self.need(&INSTANCE)?)
    }

    /// The name of an application. What is behind it does not count.
    pub(super) fn app(&self) -> Result<AppName, Info> {
        Ok(instance(&self.need(&APP)?)?.app)
    }

    /// The arguments behind this one.
    pub(super) fn behind(&self, parameter: &Parameter) -> Vec<Value> {
        let first = self
            .find(parameter)
            .map_or(self.all.len(), |place| place + 1);
        self.all[first..]
            .iter()
            .map(|(_, value)| value.clone())
            .collect()
    }

    /// The values of an argument that may be a list.
    pub(super) fn list(&self, parameter: &Parameter) -> Vec<String> {
        if let Some(place) = self.find(parameter)
            && let Value::StrictArray(values) = &self.all[place].1
        {
            let text = |value: &Value| value.as_str().map(str::to_owned);
            return values.iter().filter_map(text).collect();
        }
        let text = self.text(parameter).unwrap_or_default();
        let parts = text.split([',', ' ']).filter(|part| !part.is_empty());
        parts.map(str::to_owned).collect()
    }
}

/// The instance at a path. Tools may write the virtual host in front, which is always the same.
pub(super) fn instance(path: &str) -> Result<AppInstance, Info> {
    let plain = path.trim_start_matches('/');
    let plain = plain.strip_prefix("_defaultRoot_/").unwrap_or(plain);
    let plain = plain
        .strip_prefix("_defaultVHost_")
        .map_or(plain, |rest| rest.trim_start_matches([':', '/']));
    AppInstance::at_path(VhostName::default_vhost(), plain)
        .map_err(|error| Info::error(Code::BadValue, format!("{path:?} is no instance: {error}.")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_found_by_place_or_by_name() {
        let over_http = Arguments::named([
            ("clientId".to_owned(), " 7 ".to_owned()),
            ("appInst".to_owned(), "_defaultVHost_:chat/room1".to_owned()),
        ]);
        let over_rtmp = Arguments::in_order(vec!["chat/room1/".into(), 7.0.into()]);
        for arguments in [over_http, over_rtmp] {
            assert_eq!(arguments.instance().unwrap().to_string(), "chat/room1");
            assert_eq!(arguments.app().unwrap().as_str(), "chat");
            assert_eq!(arguments.text(&CLIENT).as_deref(), Some("7"));
            assert_eq!(arguments.text(&PERSISTENCE), None);
            let missing = arguments.need(&PERSISTENCE).unwrap_err();
            assert!(format!("{missing:?}").contains("Argument 3 (persistence)"));
        }
        let none = Arguments::in_order(vec![Value::Null]);
        assert!(none.instance().is_err());
    }

    #[test]
    fn the_arguments_of_a_broadcast_follow_its_method() {
        let over_http = Arguments::named(
            [("scope", "*"), ("method", "say"), ("a", "1"), ("b", "x")]
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        assert_eq!(over_http.behind(&METHOD), [Value::from("1"), "x".into()]);
        let over_rtmp = Arguments::in_order(vec!["*".into(), "say".into(), 1.0.into()]);
        assert_eq!(over_rtmp.behind(&METHOD), [Value::from(1.0)]);
    }
}
