//! Tests of rules.

use super::*;

const AT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 1, 2, 3));

fn with_keys(keys: &[&'static str]) -> Client<'static> {
    Client {
        keys: keys.to_vec(),
        ..Client::at(AT)
    }
}

fn policy(rules: Vec<Rule>) -> Policy {
    Policy {
        refuse: vec!["203.0.113.7".parse().unwrap()],
        rules,
        ..Policy::default()
    }
}

fn with_issued(may: Verb, public: Option<&str>, until: Option<Duration>) -> Client<'static> {
    let key = issued::IssuedKey {
        name: "amy".to_owned(),
        may: vec![may],
        on: "live".parse().unwrap(),
        public: public.map(str::to_owned),
        secrets: Vec::new(),
        at_once: None,
        link: None,
    };
    let key = std::sync::Arc::new(key);
    Client {
        issued: vec![issued::Presented { key, until }],
        ..with_keys(&["secret"])
    }
}

#[test]
fn what_allows_a_stream_is_counted_unless_something_allows_it_without_a_limit() {
    let rule = |key: Option<&str>, at_once| Rule {
        may: vec![Verb::Play],
        keys: key.map(Key::new).into_iter().collect(),
        at_once,
        ..Rule::default()
    };
    let counted = |rules, client: &Client<'_>| {
        let at_once = policy(rules).at_once(Verb::Play, "live/a", client);
        at_once.map(|it| (it.most, it.what))
    };
    let (club, other) = (with_keys(&["club"]), with_keys(&["other"]));
    let clubs = || vec![rule(Some("club"), Some(2)), rule(Some("other"), Some(2))];
    let (most, what) = counted(clubs(), &club).unwrap();
    assert_eq!(most, 2);
    assert!(!what.contains("club"), "{what}");
    assert_ne!(counted(clubs(), &other).unwrap().1, what);
    assert_eq!(counted(vec![rule(None, Some(3))], &club).unwrap().0, 3);
    assert_eq!(
        counted(vec![rule(None, Some(3)), rule(None, None)], &club),
        None
    );

    let token = Client {
        tokens: vec![Token {
            may: vec![Verb::Play],
            on: vec!["live".parse().unwrap()],
            until: None,
            at_once: Some(1),
            id: "t".to_owned(),
            ..Token::default()
        }],
        ..Client::at(AT)
    };
    let tokens = Policy {
        tokens: vec![Verb::Play],
        ..Policy::default()
    };
    let at_once = tokens.at_once(Verb::Play, "live/a", &token);
    assert_eq!(at_once.map(|it| it.most), Some(1));
}

#[test]
fn without_rules_a_key_is_needed_unless_the_client_is_on_this_machine() {
    let policy = Policy {
        local_only: vec![Verb::Publish, Verb::Write],
        ..Policy::default()
    };
    let local = Client::at([127, 0, 0, 1].into());
    assert_eq!(policy.decide(Verb::Publish, "live/a", &local), Ok(None));
    assert_eq!(
        policy.folders(Verb::Write, ("live", "_definst_"), &local),
        None
    );
    let why = Refused::NoKey(Verb::Publish);
    assert_eq!(
        policy.decide(Verb::Publish, "live/a", &Client::at(AT)),
        Err(why)
    );
    let why = Refused::WrongKey(Verb::Publish);
    assert_eq!(
        policy.decide(Verb::Publish, "live/a", &with_keys(&["k"])),
        Err(why)
    );
    assert_eq!(
        policy.decide(Verb::Play, "live/a", &Client::at(AT)),
        Ok(None)
    );

    let end = Duration::from_secs(100);
    let amy = with_issued(Verb::Publish, Some("live/amy"), Some(end));
    assert_eq!(
        policy.decide(Verb::Publish, "live/secret", &amy),
        Ok(Some("live/amy"))
    );
    assert_eq!(policy.until(Verb::Publish, "live/secret", &amy), Some(end));
    assert!(policy.decide(Verb::Publish, "other/a", &amy).is_err());
    let folders = |client: &Client<'_>| {
        let folders = policy.folders(Verb::Write, ("live", "_definst_"), client);
        folders.unwrap()
    };
    assert!(folders(&amy).is_empty());
    assert_eq!(folders(&with_issued(Verb::Write, None, None)), ["/"]);
}

#[test]
fn what_no_rule_is_about_is_allowed() {
    let policy = policy(vec![Rule {
        may: vec![Verb::Publish],
        keys: vec![Key::new("one")],
        ..Rule::default()
    }]);
    let nobody = Client::at(AT);
    assert_eq!(policy.decide(Verb::Play, "live/a", &nobody), Ok(None));
    let why = Refused::NoKey(Verb::Publish);
    assert_eq!(policy.decide(Verb::Publish, "live/a", &nobody), Err(why));
    let right = with_keys(&["other", "one"]);
    assert_eq!(policy.decide(Verb::Publish, "live/a", &right), Ok(None));
    let why = Refused::WrongKey(Verb::Publish);
    // The key is no name here: viewers would see it.
    let wrong = with_keys(&["other"]);
    assert_eq!(policy.decide(Verb::Publish, "live/one", &wrong), Err(why));
    assert!(policy.refuses([203, 0, 113, 7].into()) && !policy.refuses(AT));
}

#[test]
fn one_rule_is_enough_and_all_its_conditions_must_hold() {
    let policy = policy(vec![
        Rule {
            may: vec![Verb::Publish, Verb::Play],
            on: Some("live/cam*".parse().unwrap()),
            from: vec!["10.0.0.0/8".parse().unwrap()],
            ..Rule::default()
        },
        Rule {
            may: vec![Verb::Publish],
            keys: vec![Key::new("k")],
            from: vec!["192.0.2.0/24".parse().unwrap()],
            ..Rule::default()
        },
    ]);
    let client = with_keys(&["k"]);
    assert!(policy.decide(Verb::Publish, "live/cam1", &client).is_ok());
    let why = Refused::Address(Verb::Publish);
    assert_eq!(policy.decide(Verb::Publish, "live/a", &client), Err(why));
    let why = Refused::Name(Verb::Play);
    assert_eq!(policy.decide(Verb::Play, "live/a", &client), Err(why));
}

#[test]
fn a_user_is_asked_for_only_if_no_other_rule_may_help() {
    let user = Rule {
        may: vec![Verb::Publish],
        on: Some("live".parse().unwrap()),
        user: Some(("amy".to_owned(), vec![Key::new("secret")])),
        ..Rule::default()
    };
    let key = Rule {
        may: vec![Verb::Publish],
        on: Some("other/a".parse().unwrap()),
        keys: vec![Key::new("k")],
        ..Rule::default()
    };
    let policy = policy(vec![user, key]);
    assert!(policy.needs_user("live", AT));
    assert!(!policy.needs_user("other", AT) && !policy.needs_user("third", AT));
    let nobody = Client::at(AT);
    let why = Refused::User(Verb::Publish);
    assert_eq!(policy.decide(Verb::Publish, "live/a", &nobody), Err(why));
    let amy = Client {
        user: Some("amy"),
        ..nobody
    };
    assert!(policy.decide(Verb::Publish, "live/a", &amy).is_ok());
    assert_eq!(policy.passwords("amy").count(), 1);
    assert_eq!(policy.passwords("bob").count(), 0);
}

#[test]
fn a_token_allows_what_no_rule_does() {
    let mut policy = policy(vec![Rule {
        may: vec![Verb::Play],
        on: Some("live/free".parse().unwrap()),
        ..Rule::default()
    }]);
    policy.tokens = vec![Verb::Play];
    let end = Duration::from_secs(100);
    let with = |until| Client {
        tokens: vec![Token {
            may: vec![Verb::Play],
            on: vec!["live/a".parse().unwrap()],
            until,
            ..Token::default()
        }],
        ..Client::at(AT)
    };
    let (short, long) = (with(Some(end)), with(None));
    assert!(
        policy
            .decide(Verb::Play, "live/free", &Client::at(AT))
            .is_ok()
    );
    assert!(policy.decide(Verb::Play, "live/a", &short).is_ok());
    let why = |fault| Err(Refused::Token(Verb::Play, fault));
    assert_eq!(
        policy.decide(Verb::Play, "live/b", &long),
        why(TokenFault::OtherName)
    );
    assert_eq!(policy.until(Verb::Play, "live/a", &short), Some(end));
    assert_eq!(policy.until(Verb::Play, "live/a", &long), None);
    assert_eq!(policy.until(Verb::Play, "live/free", &short), None);
    let late = Client { now: end, ..short };
    assert_eq!(
        policy.decide(Verb::Play, "live/a", &late),
        why(TokenFault::Expired)
    );
}

#[test]
fn objects_are_granted_by_folder() {
    let rule = |on: &str, keys: &[&str]| Rule {
        may: vec![Verb::Read, Verb::Write],
        on: Some(on.parse().unwrap()),
        keys: keys.iter().map(|key| Key::new(key)).collect(),
        ..Rule::default()
    };
    let policy = policy(vec![rule("chat/*/messages", &[]), rule("chat", &["team"])]);
    let folders = |at, keys: &[&'static str]| {
        let folders = policy.folders(Verb::Write, at, &with_keys(keys));
        folders.unwrap().join(" ")
    };
    assert_eq!(folders(("chat", "_definst_"), &[]), "messages");
    assert_eq!(folders(("chat", "room"), &["team"]), "messages /");
    assert_eq!(folders(("live", "_definst_"), &["team"]), "");
}
