//! Who may increment, append and be present in shared objects, and under which name.

use crate::pattern::is_in_folders;
use crate::{Client, OperationLimits, Policy, Refused, TokenFault, Verb};

/// The actions that a rule can allow without allowing other writes.
pub const OPERATIONS: [Verb; 3] = [Verb::Increment, Verb::Append, Verb::Presence];

/// An operation that a client asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// One of [`OPERATIONS`].
    pub verb: Verb,
    /// The name of the object.
    pub object: &'a str,
    /// The slot of an increment or an append.
    pub slot: Option<&'a str>,
    /// The amount of an increment.
    pub by: Option<f64>,
}

/// The terms on which an operation is allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    /// The client may write the object, so it may also choose the length of a list.
    pub is_writer: bool,
    /// The number of the rule. All operations that it allows count against one rate.
    pub rule: usize,
    /// See [`OperationLimits::rate`].
    pub rate: Option<u32>,
    /// See [`OperationLimits::keep`].
    pub keep: Option<u32>,
    /// See [`OperationLimits::item_bytes`].
    pub item_bytes: Option<u32>,
}

/// The name of a client that others can trust.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The `sub` of its token, the name of its issued key, or its user.
    pub name: String,
    /// Which of them: `token`, `key` or `user`.
    pub by: &'static str,
}

/// What rules, keys and tokens say about the operations of one connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rights {
    /// What the rules allow that admit the client.
    allowances: Vec<Allowance>,
    /// The operations that the client's tokens and issued keys name, each with a folder.
    credentials: Vec<(Verb, String)>,
    /// The rules whose limits hold for these credentials.
    bounds: Vec<Allowance>,
    /// The operations that some rule is about. The default for writing does not include them.
    pub(crate) ruled: Vec<Verb>,
    pub(crate) identity: Option<Identity>,
    /// Why a token of the client is not valid, which explains a refusal.
    token_fault: Option<TokenFault>,
}

#[derive(Clone, Debug)]
struct Allowance {
    verb: Verb,
    folder: String,
    rule: usize,
    limits: OperationLimits,
}

impl Rights {
    /// The rights of a client of an instance of an application.
    pub(crate) fn of(policy: &Policy, app: &str, instance: &str, client: &Client<'_>) -> Self {
        let is_valid = |until: Option<std::time::Duration>| until.is_none_or(|it| client.now < it);
        let tokens = client.tokens.iter();
        let tokens = tokens.filter(|it| it.fault.is_none() && is_valid(it.until));
        let tokens = tokens.flat_map(|token| {
            let folders = token.on.iter().filter_map(|on| on.folder_in(app, instance));
            folders.map(move |folder| (token, folder))
        });
        let keys = client.issued.iter().filter(|it| is_valid(it.until));
        let keys = keys.filter_map(|it| Some((&it.key, it.key.on.folder_in(app, instance)?)));

        let (mut allowances, mut bounds, mut credentials) = (Vec::new(), Vec::new(), Vec::new());
        for verb in OPERATIONS {
            let rules = policy.rules.iter().enumerate();
            for (number, rule) in rules.filter(|(_, it)| it.may.contains(&verb)) {
                let Some(folder) = rule.folder_in(app, instance) else {
                    continue;
                };
                let allowance = |folder| Allowance {
                    verb,
                    folder,
                    rule: number,
                    limits: rule.operations.clone(),
                };
                let admitted = rule.admitted_folders(verb, (app, instance), client);
                // A client can leave out its referrer or change its address, so those conditions must not free it from limits.
                let is_for_others = admitted.is_empty() && rule.needs_secret();
                if !is_for_others && rule.operations != OperationLimits::default() {
                    bounds.push(allowance(folder));
                }
                allowances.extend(admitted.into_iter().map(allowance));
            }
            let takes_tokens = [verb, Verb::Write]
                .iter()
                .any(|it| policy.tokens.contains(it));
            let of_tokens = tokens
                .clone()
                .filter(|(it, _)| takes_tokens && it.may.contains(&verb));
            let of_keys = keys.clone().filter(|(it, _)| it.may.contains(&verb));
            for folder in of_tokens.map(|it| it.1).chain(of_keys.map(|it| it.1)) {
                credentials.push((verb, folder));
            }
        }

        let names = tokens.filter_map(|(token, _)| Some((token.subject.as_deref()?, "token")));
        // The key of a share link belongs to a channel, and names no person.
        let keys = keys.filter(|(key, _)| key.link.is_none());
        let names = names.chain(keys.map(|(key, _)| (key.name.as_str(), "key")));
        let mut names = names.chain(client.user.map(|user| (user, "user")));
        Self {
            allowances,
            credentials,
            bounds,
            token_fault: client.tokens.iter().find_map(|it| {
                it.fault
                    .or((!is_valid(it.until)).then_some(TokenFault::Expired))
            }),
            ruled: OPERATIONS
                .into_iter()
                .filter(|it| policy.governs(*it))
                .collect(),
            identity: names.next().map(|(name, by)| Identity {
                name: name.to_owned(),
                by,
            }),
        }
    }

    /// The terms with the highest rate among those that allow the operation. A token or key has the default limits in objects for
    /// which no rule limits the operation.
    pub(crate) fn decide(&self, wanted: Wanted<'_>) -> Result<Allowed, String> {
        let Wanted { verb, object, .. } = wanted;
        let mut refusal = match self.token_fault {
            Some(fault) => Refused::Token(verb, fault).to_string(),
            None => format!("No rule, key or token allows this client to {verb} here."),
        };
        let mut best: Option<Allowed> = None;
        let covers = |folder: &str| is_in_folders(object, std::iter::once(folder));
        let applies = |it: &&Allowance| it.verb == verb && covers(&it.folder);
        let mut credentials = self.credentials.iter();
        let has_credential = credentials.any(|(named, folder)| *named == verb && covers(folder));
        let bounds = self
            .bounds
            .iter()
            .filter(|it| has_credential && applies(it));
        if has_credential && bounds.clone().next().is_none() {
            return OperationLimits::default()
                .check(wanted)
                .map(|()| Allowed::default());
        }
        for allowance in self.allowances.iter().filter(applies).chain(bounds) {
            let OperationLimits {
                rate,
                keep,
                item_bytes,
                ..
            } = allowance.limits;
            let speed = |rate: Option<u32>| rate.unwrap_or(u32::MAX);
            match allowance.limits.check(wanted) {
                Ok(()) if best.is_none_or(|best| speed(best.rate) < speed(rate)) => {
                    let rule = allowance.rule;
                    best = Some(Allowed {
                        is_writer: false,
                        rule,
                        rate,
                        keep,
                        item_bytes,
                    });
                }
                Ok(()) => {}
                Err(why) => refusal = why,
            }
        }
        best.ok_or(refusal)
    }
}

impl OperationLimits {
    fn check(&self, wanted: Wanted<'_>) -> Result<(), String> {
        let is_listed = |slot| self.slots.is_empty() || self.slots.iter().any(|it| it == slot);
        if !wanted.slot.is_none_or(is_listed) {
            return Err(format!("No rule allows to {} this slot.", wanted.verb));
        }
        match (wanted.by, self.step) {
            (Some(by), Some(step)) if by.fract() != 0.0 || !(1.0..=step).contains(&by) => Err(
                format!("The access rule allows only whole amounts from 1 to {step}."),
            ),
            // A large amount would erase what others have counted.
            (Some(by), None) if by.abs() > 1.0 || by.fract() != 0.0 => Err(
                "This client may add only 1 or -1. An access rule with `step` allows more."
                    .to_owned(),
            ),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Key, Rule, Token};

    fn wanted(verb: Verb, slot: &str, by: f64) -> Wanted<'_> {
        Wanted {
            verb,
            object: "room",
            slot: Some(slot),
            by: Some(by),
        }
    }

    #[test]
    fn without_a_step_a_visitor_adds_or_subtracts_one() {
        let rule = Rule {
            may: vec![Verb::Increment],
            ..Rule::default()
        };
        let policy = Policy {
            rules: vec![rule],
            ..Policy::default()
        };
        let rights = Rights::of(&policy, "show", "a", &Client::at([192, 0, 2, 1].into()));
        let is_allowed = |by| rights.decide(wanted(Verb::Increment, "likes", by)).is_ok();
        let amounts = [1.0, -1.0, 0.5, -500.0, 1e300, f64::NAN];
        assert_eq!(
            amounts.map(is_allowed),
            [true, true, false, false, false, false]
        );
    }

    #[test]
    fn a_rule_allows_only_its_operation_slots_and_step() {
        let likes = |rate, keys| Rule {
            may: vec![Verb::Increment],
            on: "show/*/room".parse().ok(),
            keys,
            operations: OperationLimits {
                slots: vec!["likes".to_owned()],
                step: Some(1.0),
                keep: None,
                item_bytes: None,
                rate: Some(rate),
            },
            ..Rule::default()
        };
        let policy = Policy {
            rules: vec![likes(5, Vec::new()), likes(50, vec![Key::new("team")])],
            ..Policy::default()
        };
        let mut client = Client::at([192, 0, 2, 1].into());
        let rights = Rights::of(&policy, "show", "a", &client);
        let like = wanted(Verb::Increment, "likes", 1.0);
        assert_eq!(rights.decide(like).unwrap().rate, Some(5));
        for refused in [
            wanted(Verb::Append, "likes", 1.0),
            wanted(Verb::Increment, "score", 1.0),
            wanted(Verb::Increment, "likes", 2.0),
            wanted(Verb::Increment, "likes", -1.0),
            wanted(Verb::Increment, "likes", 0.5),
            Wanted {
                object: "rooms",
                ..like
            },
        ] {
            assert!(rights.decide(refused).is_err(), "{refused:?}");
        }
        assert!(
            Rights::of(&policy, "other", "a", &client)
                .decide(like)
                .is_err()
        );
        client.keys.push("team");
        let allowed = Rights::of(&policy, "show", "a", &client)
            .decide(like)
            .unwrap();
        assert_eq!((allowed.rule, allowed.rate), (1, Some(50)));
    }

    #[test]
    fn the_limits_of_rules_hold_for_a_token_that_names_the_operation() {
        let rule = |on: &str, keys, step| Rule {
            may: vec![Verb::Increment],
            on: on.parse().ok(),
            keys,
            pages: vec!["https://www.example.com".parse().unwrap()],
            operations: OperationLimits {
                step: Some(step),
                rate: Some(1),
                ..OperationLimits::default()
            },
            ..Rule::default()
        };
        let policy = Policy {
            tokens: vec![Verb::Increment],
            rules: vec![
                rule("show/*/room", Vec::new(), 1.0),
                rule("show", vec![Key::new("team")], 9.0),
            ],
            ..Policy::default()
        };
        let mut client = Client::at([192, 0, 2, 1].into());
        client.tokens.push(Token {
            may: vec![Verb::Increment],
            on: vec!["show".parse().unwrap()],
            ..Token::default()
        });
        let rights = Rights::of(&policy, "show", "a", &client);
        let vote = |object, by| {
            let wanted = Wanted {
                object,
                ..wanted(Verb::Increment, "yes", by)
            };
            rights.decide(wanted).ok().map(|it| it.rate)
        };
        assert_eq!(vote("room", 1.0), Some(Some(1)));
        assert_eq!((vote("room", 2.0), vote("room", -1000.0)), (None, None));
        assert_eq!(
            (vote("other", -1.0), vote("other", -1000.0)),
            (Some(None), None)
        );
    }

    #[test]
    fn only_a_valid_token_for_the_instance_gives_a_name_and_rights() {
        let policy = Policy {
            tokens: vec![Verb::Write],
            ..Policy::default()
        };
        let valid = Token {
            may: vec![Verb::Append],
            on: vec!["show/a".parse().unwrap()],
            subject: Some("amy".to_owned()),
            ..Token::default()
        };
        let rights = |token: Token| {
            let mut client = Client::at([192, 0, 2, 1].into());
            client.tokens.push(token);
            let rights = Rights::of(&policy, "show", "a", &client);
            let may_append = rights.decide(wanted(Verb::Append, "chat", 1.0)).is_ok();
            (rights.identity.map(|it| it.name), may_append)
        };
        assert_eq!(rights(valid.clone()), (Some("amy".to_owned()), true));
        for invalid in [
            Token {
                until: Some(Duration::ZERO),
                ..valid.clone()
            },
            Token {
                fault: Some(TokenFault::Address),
                ..valid.clone()
            },
            Token {
                on: vec!["show/b".parse().unwrap()],
                ..valid.clone()
            },
        ] {
            assert_eq!(rights(invalid), (None, false));
        }
    }
}
