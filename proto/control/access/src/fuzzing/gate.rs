//! Drives a gate with operations read from bytes, on a virtual clock, and compares each decision with a model.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use model::{StreamKey, VhostName};

use crate::gate::{
    Caller, Cause, Gate, Grant, Knowledge, Now, Pending, Play, Refusal, Request, ScriptAccess,
    Settings, Sharing, Step,
};
use crate::issued::{IssuedKey, hash};
use crate::{AtOnce, Key, Pattern, Peer, Policy, Rule, Token, Verb};

/// What the gate should know.
#[derive(Default)]
struct Model {
    now: Now,
    has_webhook: bool,
    /// Whether the rule with the key `file` is in force, and whether the key `issued` is.
    has_rule: bool,
    is_issued: bool,
    suspended_until: Duration,
    is_confirmed: bool,
    knows_scripts: bool,
    banned_until: [Duration; 2],
}

/// What the model knows of one request.
#[derive(Clone, Copy, Default)]
struct Client {
    address: usize,
    key: &'static str,
    token_until: Option<Duration>,
    is_scripted: bool,
    is_kicked: bool,
    webhook: Option<bool>,
    script: Option<bool>,
    slot: Option<bool>,
    /// Whether only the webhook has allowed it.
    is_by_webhook: bool,
}

enum Asks {
    Time,
    Webhook,
    Script,
    Slot(AtOnce),
}

struct Run {
    gate: Gate,
    model: Model,
    waiting: Vec<(Client, Asks, Pending<Play>)>,
    granted: Vec<(Client, Grant<Play>)>,
}

/// Two bytes are one operation.
///
/// # Panics
/// The gate grants what the model does not, denies what the model allows, or lets a grant outlive its reason.
pub fn run(input: &[u8]) {
    let model = Model::default();
    let settings = Settings {
        wait: Duration::from_secs(5),
        publishes_per_second: 0,
        guesses_per_second: 2,
    };
    let mut run = Run {
        gate: Gate::new(model.policy(), settings),
        model,
        waiting: Vec::new(),
        granted: Vec::new(),
    };
    for &[what, how] in input.as_chunks().0.iter().take(512) {
        run.apply(what, how);
        run.review();
    }
}

impl Run {
    fn apply(&mut self, operation: u8, value: u8) {
        let (gate, model) = (&mut self.gate, &mut self.model);
        let (is_set, address) = (value & 1 == 1, usize::from(value & 1));
        let later = model.now.uptime + Duration::from_millis(u64::from(value) * 40);
        match operation % 16 {
            0..=3 => self.request(value),
            4..=7 => self.answer(value),
            8 => {
                model.now = Now {
                    uptime: later,
                    unix: later,
                }
            }
            9 => {
                (model.has_rule, model.has_webhook) = (is_set, value & 2 == 2);
                gate.set_policy(model.policy());
            }
            10 => {
                model.is_issued = is_set;
                match is_set {
                    true => gate.issued().insert(issued()),
                    false => gate.issued().revoke("amy"),
                };
            }
            11 => {
                model.suspended_until = later;
                gate.suspend("amy", later, model.now);
            }
            12 => {
                model.banned_until[address] = later;
                gate.ban(ip(address).into(), later, model.now);
            }
            13 => {
                gate.kick(ip(address).into());
                let waiting = self.waiting.iter_mut().map(|(client, ..)| client);
                for client in waiting.chain(self.granted.iter_mut().map(|(client, _)| client)) {
                    client.is_kicked |= client.address == address;
                }
            }
            14 => {
                model.is_confirmed |= is_set;
                gate.learn_keys(if is_set {
                    Knowledge::Confirmed
                } else {
                    Knowledge::Unconfirmed
                });
            }
            _ => {
                model.knows_scripts = true;
                gate.learn_scripts(BTreeSet::from(["scripted".to_owned()]));
            }
        }
    }

    fn request(&mut self, value: u8) {
        let client = Client {
            address: usize::from(value & 1),
            key: ["", "file", "issued", "wrong"][usize::from(value >> 1 & 3)],
            token_until: (value & 24 == 24).then(|| self.model.now.unix + Duration::from_secs(3)),
            is_scripted: value & 32 == 32,
            ..Client::default()
        };
        let peer = Peer::direct(SocketAddr::new(ip(client.address), 1));
        let mut caller = Caller::over_http(peer, "", false);
        // The number makes wrong keys differ.
        caller.present_query(&format!("key={}&token=t&n={value}", client.key));
        caller.verify_tokens(|_| {
            client.token_until.map(|until| Token {
                may: vec![Verb::Play],
                on: vec![Pattern::everything()],
                until: Some(until),
                ..Token::default()
            })
        });
        let step = self
            .gate
            .admit(Request::play(caller, client.stream()), self.model.now);
        self.judge(client, step);
    }

    fn answer(&mut self, value: u8) {
        if self.waiting.is_empty() {
            return;
        }
        let (mut client, asks, mut pending) = self
            .waiting
            .swap_remove(usize::from(value >> 2) % self.waiting.len());
        let is_yes = value & 3 != 0;
        let answer = is_yes
            .then_some(())
            .ok_or(Refusal::new(Cause::Denied, "denied", "No."));
        match asks {
            Asks::Time => {}
            Asks::Webhook => {
                client.webhook = Some(is_yes);
                pending.handle_webhook(answer.map(|()| client.stream()));
            }
            Asks::Script => {
                client.script = Some(is_yes);
                let (at, read, write) = (client.stream().at, "/".to_owned(), String::new());
                pending.handle_script(answer.map(|()| ScriptAccess { at, read, write }));
            }
            Asks::Slot(wanted) => {
                client.slot = Some(is_yes);
                pending.handle_slot(answer.map(|()| wanted));
            }
        }
        let step = self.gate.resume(pending, self.model.now);
        self.judge(client, step);
    }

    fn judge(&mut self, mut client: Client, step: Step<Play>) {
        let model = &self.model;
        let is_banned = client.is_kicked || model.now.uptime < model.banned_until[client.address];
        let is_entitled = model.has_key(&client) || model.has_token(&client);
        let (asks, pending) = match step {
            Step::Granted(grant) => {
                assert!(!is_banned && model.knows_scripts);
                assert!(is_entitled || model.has_webhook && client.webhook == Some(true));
                assert!(!client.is_scripted || client.script == Some(true));
                let is_counted =
                    client.key == "issued" && model.has_key(&client) && !model.has_token(&client);
                assert!(!is_counted || client.slot == Some(true));
                assert_ne!(grant.sharing(), Sharing::Public);
                client.is_by_webhook = !is_entitled;
                return self.granted.push((client, grant));
            }
            Step::Refused(refusal) => {
                let was_told_no =
                    [client.webhook, client.script, client.slot].contains(&Some(false));
                assert_eq!(refusal.cause == Cause::Banned, is_banned);
                assert!(refusal.cause != Cause::Denied || !is_entitled || was_told_no);
                return;
            }
            Step::Wait(pending, until) => {
                assert!(
                    model.now.uptime < until && until <= model.now.uptime + Duration::from_secs(5)
                );
                (Asks::Time, pending)
            }
            Step::Webhook(pending) => {
                assert!(model.has_webhook && !is_entitled && client.webhook.is_none());
                (Asks::Webhook, pending)
            }
            Step::Script(pending) => {
                assert!(client.is_scripted && client.script.is_none());
                assert!(is_entitled || client.webhook == Some(true));
                (Asks::Script, pending)
            }
            Step::Slot(pending, wanted) => {
                assert!(client.slot.is_none());
                (Asks::Slot(wanted), pending)
            }
        };
        assert!(!is_banned, "a banned client costs nobody a question");
        self.waiting.push((client, asks, pending));
    }

    fn review(&mut self) {
        let (gate, model) = (&self.gate, &self.model);
        self.granted.retain_mut(|(client, grant)| {
            let holds = gate.review(grant, model.now).is_ok();
            let is_entitled =
                client.is_by_webhook || model.has_key(client) || model.has_token(client);
            assert_eq!(holds, is_entitled && !client.is_kicked);
            if holds && !client.is_by_webhook && !model.has_key(client) {
                assert!(
                    grant.review_at() >= client.token_until,
                    "it is reviewed when its token ends"
                );
            }
            holds
        });
    }
}

impl Model {
    fn policy(&self) -> Arc<Policy> {
        let rule = Rule {
            may: vec![Verb::Play],
            keys: vec![Key::new("file")],
            ..Rule::default()
        };
        Arc::new(Policy {
            rules: self.has_rule.then_some(rule).into_iter().collect(),
            tokens: vec![Verb::Play],
            webhook: self.has_webhook.then_some(Verb::Play).into_iter().collect(),
            ..Policy::default()
        })
    }

    fn has_key(&self, client: &Client) -> bool {
        match client.key {
            "file" => self.has_rule,
            "issued" => {
                self.is_issued && self.is_confirmed && self.suspended_until <= self.now.uptime
            }
            _ => false,
        }
    }

    fn has_token(&self, client: &Client) -> bool {
        client
            .token_until
            .is_some_and(|until| self.now.unix < until)
    }
}

impl Client {
    fn stream(&self) -> StreamKey {
        let path = if self.is_scripted {
            "scripted/a"
        } else {
            "live/a"
        };
        let Ok(stream) = StreamKey::at_path(VhostName::default_vhost(), path) else {
            unreachable!("both paths are valid");
        };
        stream
    }
}

fn ip(address: usize) -> IpAddr {
    [[192, 0, 2, 1], [192, 0, 2, 2]][address].into()
}

fn issued() -> IssuedKey {
    IssuedKey {
        name: "amy".to_owned(),
        may: vec![Verb::Play],
        on: Pattern::everything(),
        public: None,
        secrets: vec![(hash("issued"), None)],
        at_once: Some(1),
        link: None,
    }
}
