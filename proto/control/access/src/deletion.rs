//! Who may delete recordings.

use crate::{Client, Policy, Refused};

/// To delete a recording. This is no [`Verb`](crate::Verb): keys that operators issue do not allow it, and back ends are
/// not asked about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("delete")]
pub struct Deletion;

impl Policy {
    /// Decides whether a client may delete the recording of the stream at `path`. Nobody may without a rule or a token
    /// that says so, wherever the client is.
    ///
    /// # Errors
    /// Nothing allows it.
    pub fn may_delete(&self, path: &str, client: &Client<'_>) -> Result<(), Refused<Deletion>> {
        let rules = self.rules.iter().filter(|rule| rule.deletes);
        let rules = rules.filter(|rule| rule.on.as_ref().is_none_or(|on| on.has(path)));
        let by_rules = rules.map(|rule| rule.admits(Deletion, client, None));
        let by_token = self.deletes_by_token.then(|| {
            let mut tokens = client.tokens.iter();
            let is_granted = tokens.any(|it| it.deletes && it.is_about(path, client.now));
            let fault = crate::TokenFault::of(&client.tokens, path, client.now, |it| it.deletes);
            is_granted.ok_or(Refused::Token(Deletion, fault))
        });
        let mut refused = Refused::Name(Deletion);
        for answer in by_rules.chain(by_token) {
            match answer {
                Ok(()) => return Ok(()),
                Err(why) if why.rank() > refused.rank() => refused = why,
                Err(_) => {}
            }
        }
        Err(refused)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::issued::{IssuedKey, Presented};
    use crate::{Key, Pattern, Rule, Token, TokenFault, Verb};

    fn client(keys: &[&'static str]) -> Client<'static> {
        Client {
            keys: keys.to_vec(),
            ..Client::at([127, 0, 0, 1].into())
        }
    }

    #[test]
    fn nobody_may_delete_what_no_rule_is_about() {
        let everything = IssuedKey {
            name: "amy".to_owned(),
            may: vec![Verb::Publish, Verb::Play, Verb::Read, Verb::Write],
            on: Pattern::everything(),
            public: None,
            secrets: Vec::new(),
            at_once: None,
            link: None,
        };
        let issued = Client {
            issued: vec![Presented {
                key: Arc::new(everything),
                until: None,
            }],
            ..client(&["secret"])
        };
        let all_but_that = Policy {
            rules: vec![Rule {
                may: vec![Verb::Publish, Verb::Play, Verb::Write],
                ..Rule::default()
            }],
            ..Policy::default()
        };
        for policy in [Policy::default(), all_but_that] {
            for client in [client(&[]), client(&["k"]), issued.clone()] {
                let answer = policy.may_delete("live/a", &client);
                assert_eq!(answer, Err(Refused::Name(Deletion)));
            }
        }
    }

    #[test]
    fn a_rule_allows_what_it_is_about_and_nothing_else() {
        let policy = Policy {
            rules: vec![Rule {
                deletes: true,
                on: Some("live/a*".parse().unwrap()),
                keys: vec![Key::new("k")],
                ..Rule::default()
            }],
            ..Policy::default()
        };
        let may = |path, keys| policy.may_delete(path, &client(keys));
        assert_eq!(may("live/a1", &["other", "k"]), Ok(()));
        assert_eq!(may("live/a1", &["other"]), Err(Refused::WrongKey(Deletion)));
        assert_eq!(may("live/a1", &[]), Err(Refused::NoKey(Deletion)));
        assert_eq!(may("live/b", &["k"]), Err(Refused::Name(Deletion)));
        for verb in [Verb::Publish, Verb::Play, Verb::Read, Verb::Write] {
            assert!(!policy.governs(verb), "{verb} keeps its default");
        }
    }

    #[test]
    fn a_token_must_say_it_and_only_counts_if_tokens_are_about_it() {
        let end = Duration::from_secs(100);
        let with = |deletes, now| Client {
            tokens: vec![Token {
                may: vec![Verb::Play],
                deletes,
                on: vec!["live/a".parse().unwrap()],
                until: Some(end),
                ..Token::default()
            }],
            now,
            ..client(&[])
        };
        let valid = with(true, Duration::ZERO);
        let policy = Policy {
            deletes_by_token: true,
            ..Policy::default()
        };
        let refused = |fault| Err(Refused::Token(Deletion, fault));
        assert_eq!(policy.may_delete("live/a", &valid), Ok(()));
        assert_eq!(
            policy.may_delete("live/b", &valid),
            refused(TokenFault::OtherName)
        );
        assert_eq!(
            policy.may_delete("live/a", &with(true, end)),
            refused(TokenFault::Expired)
        );
        let plays = with(false, Duration::ZERO);
        assert_eq!(
            policy.may_delete("live/a", &plays),
            refused(TokenFault::OtherAction)
        );
        let without = Policy::default().may_delete("live/a", &valid);
        assert_eq!(without, Err(Refused::Name(Deletion)));
    }
}
