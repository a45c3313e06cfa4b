//! The entry point of the fuzz target.

use model::{StreamKey, VhostName};

use crate::endpoint::{Approach, Endpoint};
use crate::ladder::Folder;
use crate::via::Via;
use crate::wire::{Command, Report};
use crate::{Definition, Rule, ffmpeg};

/// The input is JSON, or three lines: a URL, a key, and the name of a stream, which also serves as a redirect.
///
/// # Panics
/// A name has changed the host, or has added a line to FFmpeg's input.
pub fn rule(input: &[u8]) {
    let _ = (
        Report::decode(input),
        Command::decode(input),
        Definition::decode(input).map(Rule::new),
    );
    let text = String::from_utf8_lossy(input);
    let mut lines = text.splitn(3, '\n');
    let [url, key, name] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let _ = (Via::parse(url), Folder::parse(url), ffmpeg::overrun(&text));
    let stream = StreamKey::at_path(VhostName::default_vhost(), &format!("live/{name}"));
    let (Ok(endpoint), Ok(stream)) = (Endpoint::parse(url, key), stream) else {
        return;
    };
    let _ = (endpoint.rtmp(&stream), endpoint.redact(name));
    let mut approach = Approach::new(&endpoint, endpoint.server(&stream).0);
    let _ = approach.handle_rejection(name, 0);
    let _ = approach.handle_redirect(name, &|_| false);
    assert_eq!(approach.server().host, endpoint.host);
    let _ = (endpoint.check_options(), model::url::public(url));
    if let Ok(filled) = Endpoint::parse(&endpoint.url(&stream), "") {
        assert_eq!(filled.host, endpoint.host);
    }
    let list = ffmpeg::source(&endpoint, &stream);
    assert!(list.lines().skip(2).all(|line| line.starts_with("option ")));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(36), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn no_name_changes_a_host(
            url in r"(rtmp|rtsp|https|srt)://([a-c:@'%]{0,5}@)?[a-c.]{1,3}(:[0-9]{1,2})?(/|\?|#|@|:|é|\{name\}|\{stream\}){0,6}",
            name in r"[a-c/@:?#'{}é %]{1,8}",
        ) {
            super::rule(format!("{url}\n\n{name}").as_bytes());
        }
    }
}
