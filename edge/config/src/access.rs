//! Who may publish, play, read and write.

mod ask;
mod bitrate;

use std::path::{Path, PathBuf};

use access::{Key, Network, OperationLimits, Page, Pattern, Policy, Rule, Verb};
use node::config::{Invalid, Secret};
use serde::{Deserialize, Serialize};

pub use self::ask::http_url;
pub use self::ask::{Ask, Method, Style};
pub use self::bitrate::Bitrate;

/// Access control. Everybody may play and read what no rule is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Access {
    /// Whether clients may publish and write without a key, unless an access rule covers that action.
    pub open: bool,
    /// Whether clients on the loopback may publish and write without a key, unless an access rule covers that action. That
    /// includes all clients of a TCP proxy or a sidecar on this machine.
    pub trust_loopback: bool,
    /// Applications whose HTTP viewers are not presented to the application's [script](docs/scripts.md#access).
    /// `*` stands for all applications.
    pub http_without_script: Vec<String>,
    /// Networks whose clients are refused. The refusal also covers pages and `/selvage/admin/`, whatever the access rules allow. A ban does
    /// not cover `/selvage/admin/`, so that you can lift a ban of your own address.
    pub refuse: Vec<String>,
    /// Access rules, which allow actions. A request is allowed if it meets all conditions of one rule. Rules that are set in environment
    /// variables change only with a restart.
    pub allow: Vec<Allow>,
    /// [JSON Web Tokens](docs/access.md#tokens) that another server signs.
    pub tokens: TokenRules,
    /// The [authorization webhook](docs/webhooks.md#authorization-webhook), which decides the requests that no access rule and no token allows.
    pub ask: Ask,
    /// Whether `objects.write` limits what clients may write.
    #[serde(skip)]
    pub(crate) has_object_limits: bool,
    /// Whether `objects.read` limits what clients may read.
    #[serde(skip)]
    pub(crate) has_read_limits: bool,
}

/// JSON Web Tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TokenRules {
    /// The actions that require a token unless an access rule allows them, such as `play`. The values are those of `access.allow.may`. A
    /// token can allow `increment`, `append` or `presence` only if this list has `write` or that operation.
    pub about: Vec<May>,
    /// A file with the signer's public keys in PEM, with a JSON Web Key Set, or with shared secrets, one in each line. The edge
    /// reloads the file when it changes. Public keys may be RSA, P-256, P-384 or Ed25519. A file that mixes public keys and secrets,
    /// or has a public key in another encoding, is refused. Never write the bare bytes of a public key: they look like a secret, with
    /// which everybody could sign.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub key_file: Option<PathBuf>,
    /// The URL of the signer's JSON Web Key Set, instead of `key_file`. The edge fetches the set every minute, and when a token has
    /// an unknown `kid`. If a fetch fails, the last keys stay.
    #[serde(serialize_with = "ask::without_secrets")]
    pub key_url: Option<Secret>,
    /// A file with the authorities that sign the certificate of `key_url`, instead of those that browsers trust.
    #[serde(deserialize_with = "node::config::path")]
    pub ca: Option<PathBuf>,
    /// The value that a token's claim `aud` must include. Without this key, a token that has `aud` is refused. Required with
    /// `key_url`, because a provider may sign the tokens of all its customers with the same keys.
    pub audience: Option<String>,
    /// The value that a token's claim `iss` must have. Without this key, every issuer that has the signer's keys is accepted.
    pub issuer: Option<String>,
}

/// A rule: what it allows, and its conditions, which must all hold. The limits of operations also hold for tokens and
/// issued keys that name the operation, unless the rule has a key or a user. No limit holds for a client that may `write`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Allow {
    /// The actions that the access rule allows.
    pub may: Vec<May>,
    /// The streams or objects that the access rule covers, such as `live`, `live/cam*` or `chat/*/messages`. The path must begin with these
    /// segments, so `room` also covers `room/x`. An object's path is application, instance and name.
    pub on: Option<String>,
    /// A key that the client must present. Use letters, digits, `-` and `_`. A client of shared objects can also send the key as an
    /// argument of `connect`.
    pub key: Option<Secret>,
    /// A file with keys, one in each line, of which the client must present one. The edge reloads the file when it
    /// changes.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub key_file: Option<PathBuf>,
    /// The user as whom an encoder must [log in](docs/access.md#user-and-password). Encoders log in with `authmod=adobe` or `llnw`,
    /// which do not send the password. HTTP viewers use Basic authentication, and are asked for it only if no other kind of rule
    /// covers the stream.
    pub user: Option<String>,
    /// The password of this user.
    pub password: Option<Secret>,
    /// A file with the user's password, or with several passwords, one in each line. The edge reloads the file when it
    /// changes.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub password_file: Option<PathBuf>,
    /// Whether the client must present a valid token whose `on` includes the object. If the token has the claim `may`, that
    /// must name the action, too. Only for shared objects; the keys are those of `access.tokens`.
    pub token: bool,
    /// Networks, one of which must contain the client's IP address.
    pub from: Vec<String>,
    /// Web origins, one of which the player must name as its referrer.
    pub page: Vec<String>,
    /// The public name of the stream. The encoder uses the rule's key as its stream key, and viewers play this name.
    #[serde(rename = "as")]
    pub name: Option<String>,
    /// How many streams may be published and played with one key at a time, over all edges. A rule without a key counts per user, or
    /// else per IP address. The range is 1 to 100. Recordings and VOD files count too. A lost client's slot is free within 3 s.
    /// Without a majority of the origins, new clients with this limit are refused. At each edge, the HTTP requests from one address
    /// for one URL count as one viewer, who keeps the slot for 20 s after the last request for a recording, or for 1.5 times the
    /// longest pause between requests for a live stream.
    pub at_once: Option<u32>,
    /// The highest bit rate that a publisher may send, such as `8M`. The rate is averaged over 10 s. A publisher that exceeds it is
    /// told so and disconnected.
    pub bitrate: Option<Bitrate>,
    /// The slots that clients may increment or append to. An empty list allows all slots. `slots`, `step`, `keep` and `rate` also
    /// apply to a key or token that names the operation, but not to a client that may `write`.
    pub slots: Vec<String>,
    /// The greatest amount of an increment, which must then be a whole number from 1. Without `step`, clients add 1 or -1.
    pub step: Option<u32>,
    /// The maximum length of the lists that clients append to, regardless of the length that a client asks for. The default is
    /// 4096. New items also push out older ones when the slot reaches 64 KiB.
    pub keep: Option<u32>,
    /// The most bytes of an appended item, up to 16384. A list has 64 KiB, so large items push out many others. The default
    /// is 64 KiB divided by `keep`, but at least 512.
    pub item_bytes: Option<u32>,
    /// How many increments, appends and changes of presence one connection may make per second. This number is also the size of a
    /// burst. Operations that have waited during a change of edges arrive together, and count against the burst.
    pub rate: Option<u32>,
}

/// What a rule allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum May {
    /// Publish streams.
    Publish,
    /// Play streams.
    Play,
    /// Read shared objects.
    Read,
    /// Change shared objects. This action includes `increment`, `append` and `presence`. Once a rule names one of those operations,
    /// the default for writing no longer includes that operation.
    Write,
    /// Connect to other clients, over RTMFP.
    Peer,
    /// Add to numbers in shared objects.
    Increment,
    /// Add to lists in shared objects.
    Append,
    /// Have a presence slot in shared objects.
    Presence,
    /// Delete recordings, over HTTP. Only a rule without `user`, or a token whose `may` names `delete`, can allow this action. Issued
    /// keys and the webhook cannot allow it, and browsers do not let other websites send the request.
    Delete,
}

impl May {
    /// What these are for clients that connect. Nobody connects to delete.
    pub fn verbs(may: &[Self]) -> Vec<Verb> {
        let verb = |may: &Self| match may {
            Self::Publish => Some(Verb::Publish),
            Self::Play => Some(Verb::Play),
            Self::Read => Some(Verb::Read),
            Self::Write => Some(Verb::Write),
            Self::Peer => Some(Verb::Peer),
            Self::Increment => Some(Verb::Increment),
            Self::Append => Some(Verb::Append),
            Self::Presence => Some(Verb::Presence),
            Self::Delete => None,
        };
        may.iter().filter_map(verb).collect()
    }
}

/// A file with keys that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error(
    "{}cannot read the keys in {}",
    key.as_ref().map(|key| format!("{key}: ")).unwrap_or_default(),
    node::config::nameable(path).display()
)]
pub struct KeyFileError {
    key: Option<String>,
    path: PathBuf,
    source: std::io::Error,
}

impl KeyFileError {
    /// Adds the setting that names the file. The message may have to leave the path out.
    pub fn of(mut self, key: &str) -> Self {
        self.key = Some(key.to_owned());
        self
    }

    /// Adds the table that contains the setting.
    pub fn within(mut self, table: &str) -> Self {
        self.key = self.key.map(|key| format!("{table}.{key}"));
        self
    }

    /// Adds what to do if the file is no text because it is a public key in DER.
    pub fn with_der_hint(mut self) -> Self {
        if self.source.kind() == std::io::ErrorKind::InvalidData {
            let hint = "convert a key in DER with `openssl pkey -pubin -inform der`";
            self.source = std::io::Error::other(format!("{}, or {hint}", self.source));
        }
        self
    }
}

impl Access {
    /// The files with keys.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.allow
            .iter()
            .flat_map(|rule| [&rule.key_file, &rule.password_file])
            .chain([&self.tokens.key_file])
            .filter_map(Option::as_deref)
    }

    /// The setting that names one of the [`Self::files`].
    pub fn setting_of(&self, file: &Path) -> String {
        let of_rules = self.allow.iter().enumerate().find_map(|(index, rule)| {
            let files = [
                ("key_file", &rule.key_file),
                ("password_file", &rule.password_file),
            ];
            let (key, _) = files.iter().find(|(_, it)| it.as_deref() == Some(file))?;
            Some(format!("access.allow.{index}.{key}"))
        });
        of_rules.unwrap_or_else(|| "access.tokens.key_file".to_owned())
    }

    /// The rules. `keys_of` returns the keys in a file.
    ///
    /// # Errors
    /// The first value that makes no sense.
    pub fn policy(&self, keys_of: impl Fn(&Path) -> Vec<Key>) -> Result<Policy, Invalid> {
        self.ask.validate()?;
        let refuse = networks("refuse", &self.refuse)?;
        let rules = self.allow.iter().enumerate().map(|(index, allow)| {
            allow
                .rule(&keys_of)
                .map_err(|invalid| invalid.within(&format!("allow.{index}")))
        });
        let rules = rules.collect::<Result<_, _>>()?;
        let places = [
            self.tokens.key_file.is_some(),
            self.tokens.key_url.is_some(),
        ];
        let places = places.iter().filter(|is_there| **is_there).count();
        let has_tokens = !self.tokens.about.is_empty() || self.allow.iter().any(|it| it.token);
        if places != usize::from(has_tokens) {
            let expected =
                "a file, or an address as key_url, together with tokens.about or a rule with token";
            return Err(Invalid::new("tokens.key_file", "''", expected));
        }
        let audience = self.tokens.audience.as_deref().unwrap_or_default();
        if self.tokens.key_url.is_some() && audience.is_empty() {
            let expected = "the claim aud of your own tokens, beside key_url: the same keys may sign the tokens of other customers";
            return Err(Invalid::new("tokens.audience", "''", expected));
        }
        let asked = May::verbs(&self.ask.about);
        let mut policy = Policy {
            refuse,
            rules,
            tokens: May::verbs(&self.tokens.about),
            has_read_limits: self.has_read_limits,
            deletes_by_token: self.tokens.about.contains(&May::Delete),
            local_only: Vec::new(),
            distrusts_loopback: !self.trust_loopback,
            webhook: asked.clone(),
            http_without_script: self.http_without_script.clone(),
        };
        if !self.open {
            let is_free = |verb: &Verb| {
                let is_limited = *verb == Verb::Write && self.has_object_limits;
                !policy.governs(*verb) && !asked.contains(verb) && !is_limited
            };
            let verbs = [Verb::Publish, Verb::Write];
            policy.local_only = verbs.into_iter().filter(is_free).collect();
        }
        Ok(policy)
    }
}

impl Allow {
    fn rule(&self, keys_of: impl Fn(&Path) -> Vec<Key>) -> Result<Rule, Invalid> {
        let expected = "at least one of publish, play, read, write, increment, append, presence, peer and delete";
        if self.may.is_empty() {
            return Err(Invalid::new("may", "[]", expected));
        }
        let (may, deletes) = (May::verbs(&self.may), self.may.contains(&May::Delete));
        let on = self.on.as_deref().map(|on| {
            let parsed: Result<Pattern, ()> = on.parse();
            parsed.map_err(|()| Invalid::new("on", on, "a path such as live or live/cam*"))
        });
        let on = on.transpose()?;
        let is_about_objects =
            (may.iter()).any(|it| !matches!(it, Verb::Publish | Verb::Play | Verb::Peer));
        if is_about_objects && on.as_ref().is_some_and(Pattern::has_star_in_object) {
            let expected = "a * only for the application and its instance, as in chat/*/messages";
            return Err(Invalid::new(
                "on",
                self.on.as_deref().unwrap_or_default(),
                expected,
            ));
        }
        let others = [May::Publish, May::Play, May::Peer, May::Delete];
        if self.token && others.iter().any(|it| self.may.contains(it)) {
            let expected =
                "only actions of shared objects beside it: list the others in tokens.about";
            return Err(Invalid::new("token", true, expected));
        }
        let keys = secrets("key", &self.key, &self.key_file, &keys_of)?;
        let passwords = secrets("password", &self.password, &self.password_file, &keys_of)?;
        let user = match (&self.user, passwords.is_empty()) {
            (Some(user), false) if !user.is_empty() && !user.contains(['&', '=', '?', ' ']) => {
                Some((user.clone(), passwords))
            }
            (None, true) => None,
            (user, _) => {
                let expected = "a name without &, =, ? and spaces, with password or password_file";
                return Err(Invalid::new(
                    "user",
                    user.as_deref().unwrap_or_default(),
                    expected,
                ));
            }
        };
        if let Some((user, _)) = &user
            && deletes
        {
            let expected = "a key in its place beside delete: HTTP clients do not log in";
            return Err(Invalid::new("user", user, expected));
        }
        if let Some(name) = &self.name {
            let is_path = name.trim_matches('/').contains('/');
            if !is_path || self.may != [May::Publish] || keys.is_empty() {
                let expected = "a path such as live/amy, with may = [\"publish\"] and a key";
                return Err(Invalid::new("as", name, expected));
            }
        }
        let at_once = self.at_once.unwrap_or(1);
        if !(1..=access::AT_ONCE_MAX).contains(&at_once) {
            return Err(Invalid::new("at_once", at_once, "1 to 100"));
        }
        let has_streams = may.contains(&Verb::Publish) || may.contains(&Verb::Play);
        if self.at_once.is_some() && !has_streams {
            let expected = "may = [\"publish\"] or [\"play\"] beside it: only streams are counted";
            return Err(Invalid::new("at_once", at_once, expected));
        }
        let pages = self.page.iter().map(|page| {
            let parsed: Result<Page, ()> = page.parse();
            parsed.map_err(|()| {
                Invalid::new("page", page, "an address such as https://www.example.com")
            })
        });
        Ok(Rule {
            may,
            deletes,
            on,
            keys,
            user,
            needs_token: self.token,
            from: networks("from", &self.from)?,
            pages: pages.collect::<Result<_, _>>()?,
            name: self.name.clone(),
            at_once: self.at_once,
            bitrate: self.bitrate.map(|bitrate| bitrate.0),
            operations: self.operation_limits()?,
        })
    }

    fn operation_limits(&self) -> Result<OperationLimits, Invalid> {
        use May::{Append, Increment, Presence};
        let slots = (!self.slots.is_empty()).then_some(1);
        let limits: [(_, _, &[May], _); 5] = [
            ("slots", slots, &[Increment, Append], "increment or append"),
            ("step", self.step, &[Increment], "increment"),
            ("keep", self.keep, &[Append], "append"),
            ("item_bytes", self.item_bytes, &[Append], "append"),
            (
                "rate",
                self.rate,
                &[Increment, Append, Presence],
                "increment, append or presence",
            ),
        ];
        for (key, value, limited, names) in limits {
            let Some(value) = value else { continue };
            if self.may.contains(&May::Write) || !limited.iter().any(|it| self.may.contains(it)) {
                let expected =
                    format!("{names} without write beside {key}, which limits nothing else");
                return Err(Invalid::new(
                    "may",
                    format!("{:?}", self.may).to_lowercase(),
                    expected,
                ));
            }
            if value == 0 {
                return Err(Invalid::new(key, value, "at least 1"));
            }
        }
        if let Some(keep) = self.keep.filter(|keep| *keep > session::room::LENGTH_MAX) {
            return Err(Invalid::new("keep", keep, "1 to 4096"));
        }
        let is_too_large = |bytes: &u32| *bytes as usize > session::room::ITEM_BYTES_MAX;
        if let Some(bytes) = self.item_bytes.filter(is_too_large) {
            return Err(Invalid::new("item_bytes", bytes, "1 to 16384"));
        }
        Ok(OperationLimits {
            slots: self.slots.clone(),
            step: self.step.map(f64::from),
            keep: self.keep,
            item_bytes: self.item_bytes,
            rate: self.rate,
        })
    }
}

/// The secrets of the configuration and of a file.
fn secrets(
    key: &str,
    secret: &Option<Secret>,
    file: &Option<PathBuf>,
    keys_of: impl Fn(&Path) -> Vec<Key>,
) -> Result<Vec<Key>, Invalid> {
    let mut secrets: Vec<Key> = Vec::new();
    if let Some(secret) = secret {
        secrets.push(Key::new(secret.expose()));
        if secrets.iter().any(Key::is_empty) {
            return Err(Invalid::new(key, "''", "a text, or nothing at all"));
        }
    }
    if let Some(file) = file {
        secrets.extend(keys_of(file));
        if secrets.is_empty() {
            // No client has the key of an empty file.
            secrets.push(Key::new(""));
        }
    }
    Ok(secrets)
}

pub(super) fn networks(key: &str, texts: &[String]) -> Result<Vec<Network>, Invalid> {
    let parsed = texts.iter().map(|text| {
        let parsed: Result<Network, ()> = text.parse();
        parsed.map_err(|()| Invalid::new(key, text, "a network such as 10.0.0.0/8, or an address"))
    });
    parsed.collect()
}

/// Bytes of a file with keys: some 100,000 keys.
const KEY_FILE_MAX: u64 = 8 << 20;

/// Reads a file with keys.
///
/// # Errors
/// The file cannot be read, or is no text.
pub fn read_file(path: &Path) -> Result<String, KeyFileError> {
    node::text::read(path, KEY_FILE_MAX).map_err(|source| KeyFileError {
        key: None,
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(toml: &str) -> Result<Policy, String> {
        let access: Access = toml::from_str(toml).map_err(|error| error.to_string())?;
        let policy = access.policy(|_| vec![Key::new("from-a-file")]);
        policy.map_err(|invalid| format!("{invalid:?}"))
    }

    #[test]
    fn rules_are_read_as_the_manual_has_them() {
        let policy = of(r#"
            refuse = ["203.0.113.7"]
            [[allow]]
            may = ["publish"]
            key = "k-7Qm"
            as = "live/amy"
            [[allow]]
            may = ["read", "write"]
            on = "chat/*/messages"
            [[allow]]
            may = ["publish"]
            on = "live"
            key_file = "publish.key"
            from = ["10.0.0.0/8"]
            page = ["https://www.example.com"]
            at_once = 2
            bitrate = "8M"
        "#)
        .unwrap();
        assert_eq!(policy.rules.len(), 3);
        assert!(policy.rules[2].keys[0].is("from-a-file"));
    }

    #[test]
    fn a_wrong_rule_is_named_with_what_is_expected() {
        for (toml, expected) in [
            ("[[allow]]\non = 'live'", "publish"),
            ("[[allow]]\nmay = ['publish']\non = '/'", "live/cam*"),
            ("[[allow]]\nmay = ['publish']\nkey = ' '", "a text"),
            (
                "[[allow]]\nmay = ['publish']\nuser = 'amy'",
                "password_file",
            ),
            ("[[allow]]\nmay = ['publish']\nas = 'live/a'", "and a key"),
            (
                "[[allow]]\nmay = ['publish']\nkey = 'k'\nas = 'a'",
                "live/amy",
            ),
            (
                "[[allow]]\nmay = ['publish']\nfrom = ['10.0.0.0/33']",
                "10.0.0.0/8",
            ),
            (
                "[[allow]]\nmay = ['play']\npage = ['example.com']",
                "https://",
            ),
            (
                "[[allow]]\nmay = ['write']\non = 'chat/a/b*'",
                "chat/*/messages",
            ),
            ("[[allow]]\nmay = ['watch']", "play"),
            (
                "[[allow]]\nmay = ['delete']\nuser = 'amy'\npassword = 'p'",
                "a key in its place",
            ),
            ("[[allow]]\nmay = ['delete']\nat_once = 1", "only streams"),
            (
                "[[allow]]\nmay = ['publish', 'delete']\nkey = 'k'\nas = 'live/a'",
                "live/amy",
            ),
            (
                "[ask]\nurl = 'http://127.0.0.1/'\nabout = ['delete']",
                "publish, play or both",
            ),
            ("[[allow]]\nmay = ['play']\nat_once = 0", "1 to 100"),
            ("[[allow]]\nmay = ['read']\nat_once = 1", "only streams"),
            ("[[allow]]\nmay = ['publish']\nbitrate = 'fast'", "6000k"),
            ("[[allow]]\nmay = ['play']\ntoken = true", "shared objects"),
            ("[[allow]]\nmay = ['read']\ntoken = true", "key_url"),
            (
                "[tokens]\nabout = ['play']\nkey_url = 'https://id.example.com/keys'",
                "other customers",
            ),
            ("refuse = ['host']", "10.0.0.0/8"),
        ] {
            let error = of(toml).unwrap_err();
            assert!(error.contains(expected), "{toml}: {error}");
        }
    }

    #[test]
    fn deleting_recordings_is_never_open() {
        let here = access::Client::at([127, 0, 0, 1].into());
        let may = |toml: &str| {
            let policy = of(toml).unwrap();
            policy.may_delete("live/a", &here).is_ok()
        };
        assert!(!may("") && !may("open = true"));
        assert!(!may("[[allow]]\nmay = ['publish', 'play']"));
        assert!(!may("[[allow]]\nmay = ['delete']\non = 'other'"));
        assert!(may("[[allow]]\nmay = ['play', 'delete']\non = 'live'"));
        let tokens = of("[tokens]\nabout = ['delete']\nkey_file = 'k'").unwrap();
        assert!(tokens.deletes_by_token && tokens.tokens.is_empty());
    }

    #[test]
    fn an_empty_file_lets_nobody_in() {
        let access: Access =
            toml::from_str("[[allow]]\nmay = ['publish']\nkey_file = 'k'").unwrap();
        let policy = access.policy(|_| Vec::new()).unwrap();
        let client = access::Client {
            keys: vec!["", "k"],
            ..access::Client::at([127, 0, 0, 1].into())
        };
        assert!(policy.decide(Verb::Publish, "live/a", &client).is_err());
    }
}
