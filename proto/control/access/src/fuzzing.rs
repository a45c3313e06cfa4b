//! What the fuzz targets `access` and `gate` do with their input, here so that ordinary tests replay their corpora.

mod gate;

use std::net::IpAddr;
use std::time::Duration;

pub use self::gate::run as gate;
use crate::ask::{About, Answer, PATH_MAX, Question, Style};
use crate::login::{Login, login};
use crate::{Key, Network, Page, Pattern, Verb, keys_in};

/// Reads four lines: part of a rule, a path or address, a query, and the rest as the answer of a back end.
///
/// # Panics
/// An invariant is violated.
pub fn run(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let mut lines = text.splitn(4, '\n');
    let mut next = || lines.next().unwrap_or_default();
    let (rule, path, query, answer) = (next(), next(), next(), next());

    if let Ok(pattern) = rule.parse::<Pattern>() {
        assert!(pattern.has(rule.trim()), "a pattern is about itself");
        let _ = pattern.has(path);
        let _ = pattern.folder_in(path, query);
    }
    if let Ok(page) = rule.parse::<Page>() {
        assert!(page.has(rule), "a page is itself");
        let _ = page.has(path);
    }
    if let Ok(network) = rule.parse::<Network>() {
        let address = rule.split('/').next().unwrap_or_default();
        let address = address.trim().parse::<IpAddr>();
        let has_it = address.is_ok_and(|address| network.has(address));
        assert!(has_it, "a network has its own address");
    }
    let passed = crate::pass::verify(&[7; 32], path, Duration::from_secs(answer.len() as u64));
    assert_eq!(passed, None, "a pass cannot be guessed");
    let _ = crate::coding::accepts_gzip([rule, path]);
    let is_sent = crate::coding::accepts_gzip([rule, "gzip;q=0"]);
    assert!(!is_sent, "a refused coding is not sent");
    for key in keys_in(&text) {
        assert!(!key.is_empty());
    }

    let forwarding = crate::Forwarding {
        forwarded_for: Some(path),
        forwarded: Some(query).filter(|it| !it.is_empty()),
        real_ip: None,
    };
    let trusted: Vec<Network> = rule.parse().into_iter().collect();
    assert_ne!(
        forwarding.client(&trusted),
        Ok(None),
        "a header names a client, or is refused"
    );
    let none: fn(&str) -> Option<&'static Key> = |_| None;
    let user = login(query, none, Duration::from_secs(answer.len() as u64));
    assert!(!matches!(user, Login::User(..)), "nobody has a password");

    let question = Question {
        path: path.to_owned(),
        query: query.to_owned(),
        protocol: "rtmp",
        tc_url: rule.to_owned(),
        renamed: Some(path.to_owned()),
        ..Question::new(Verb::Publish, [192, 0, 2, 1].into())
    };
    let (after, media_time) = (Duration::ZERO, 0);
    for style in Style::ALL {
        let again = About::Again { after, media_time };
        for about in [About::Begin, again, About::End, About::Recorded] {
            let body = style.request(&question, about, Duration::from_secs(media_time.into()));
            let _ = style.signature(rule.as_bytes(), &body);
        }
        for code in [200, 302, 403, 500] {
            let said = style.answer(&question, code, Some(path), answer.as_bytes());
            let is_allowed = matches!(said, Answer::Allowed { .. });
            assert!(!is_allowed || code < 400, "an error is no yes");
            if let Answer::Allowed {
                path: Some(path), ..
            } = said
            {
                assert!(path.len() <= PATH_MAX, "the name is as long as it may be");
            }
        }
    }
    let form = Style::NginxRtmp
        .request(&question, About::Begin, Duration::ZERO)
        .text;
    let names = form
        .split(['&', ';'])
        .flat_map(|pair| model::url::values(pair, "name"));
    assert_eq!(names.count(), 1, "a client names its stream once");
}
