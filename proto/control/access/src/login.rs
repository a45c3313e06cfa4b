//! User names and passwords, as RTMP encoders send them: `authmod=adobe` and `authmod=llnw`.
//!
//! An encoder connects three times. The first connection is rejected with the mode, the second with a
//! challenge, and the third answers it. The connections may reach different servers, so no server keeps
//! anything: the challenge is the time, and is accepted for [`VALID`].

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq as _;

use crate::Key;

/// How old the answer to a challenge may be, and how far the clocks of two servers may be apart.
pub const VALID: Duration = Duration::from_secs(60);

/// The result of one connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Login {
    /// The client has proved that it is this user, with this password.
    User(String, Key),
    /// The client says nothing of a user.
    Absent,
    /// Reject the connection with this description. The encoder reads it, and connects again or gives up.
    Again(String),
    /// The password is wrong, or the user is unknown. Reject the connection with this description.
    Wrong(String),
}

/// The description that asks an encoder for a user and a password.
pub const ASK: &str = "[ AccessManager.Reject ] : [ code=403 need auth; authmod=adobe ] : ";

/// Handles the query of the application in `connect`. `passwords` returns those of a user, and `now` is the
/// time since 1970.
pub fn login<'a, P>(query: &str, passwords: impl Fn(&str) -> P, now: Duration) -> Login
where
    P: IntoIterator<Item = &'a Key>,
{
    let value = |name| model::url::values(query, name).next();
    let (Some(mode @ ("adobe" | "llnw")), Some(user)) = (value("authmod"), value("user")) else {
        return Login::Absent;
    };
    let Some(response) = value("response") else {
        return Login::Again(challenge(mode, user, now));
    };
    let answered = if mode == "adobe" { "opaque" } else { "nonce" };
    let Some(asked) = value(answered) else {
        return Login::Again(challenge(mode, user, now));
    };
    let mut right = None;
    for password in passwords(user) {
        let expected = if mode == "adobe" {
            let challenge = value("challenge").unwrap_or_default();
            adobe(user, password.text(), (asked, challenge))
        } else {
            let (nc, cnonce) = (value("nc"), value("cnonce"));
            let counted = (nc.unwrap_or_default(), cnonce.unwrap_or_default());
            llnw(user, password.text(), asked, counted)
        };
        if bool::from(expected.as_bytes().ct_eq(response.as_bytes())) {
            right = Some(password.clone());
        }
    }
    match (right, is_recent(asked, now)) {
        (Some(password), true) => Login::User(user.to_owned(), password),
        // The user is right, and was slow.
        (Some(_), false) => Login::Again(challenge(mode, user, now)),
        (None, _) => Login::Wrong(format!(
            "[ AccessManager.Reject ] : [ authmod={mode} ] : ?reason=authfailed"
        )),
    }
}

fn challenge(mode: &str, user: &str, now: Duration) -> String {
    let head =
        format!("[ AccessManager.Reject ] : [ authmod={mode} ] : ?reason=needauth&user={user}");
    let time = format!("{:016x}", now.as_secs());
    if mode == "adobe" {
        let salt = salt(user);
        format!("{head}&salt={salt}&challenge={time}&opaque={time}")
    } else {
        format!("{head}&nonce={time}")
    }
}

fn is_recent(time: &str, now: Duration) -> bool {
    let asked = u64::from_str_radix(time, 16).ok();
    asked.is_some_and(|asked| asked.abs_diff(now.as_secs()) <= VALID.as_secs())
}

/// The same at every server.
fn salt(user: &str) -> String {
    let mut salt = hex(&["salt of ", user]);
    salt.truncate(8);
    salt
}

/// What an encoder answers to `authmod=adobe`.
fn adobe(user: &str, password: &str, (opaque, challenge): (&str, &str)) -> String {
    adobe_salted((user, &salt(user), password), (opaque, challenge))
}

/// The response to a challenge of `authmod=adobe`. `challenge` is the client's own.
#[must_use]
pub fn adobe_salted(
    (user, salt, password): (&str, &str, &str),
    (opaque, challenge): (&str, &str),
) -> String {
    let salted = STANDARD.encode(md5(&[user, salt, password]));
    STANDARD.encode(md5(&[&salted, opaque, challenge]))
}

/// What an encoder answers to `authmod=llnw`.
fn llnw(user: &str, password: &str, nonce: &str, counted: (&str, &str)) -> String {
    llnw_at("live", (user, password), nonce, counted)
}

/// The response to a challenge of `authmod=llnw` at an application, which is given without its query.
#[must_use]
pub fn llnw_at(
    app: &str,
    (user, password): (&str, &str),
    nonce: &str,
    (nc, cnonce): (&str, &str),
) -> String {
    let instance = if app.contains('/') { "" } else { "/_definst_" };
    let secret = hex(&[user, ":live:", password]);
    let method = hex(&["publish:/", app, instance]);
    hex(&[&secret, ":", nonce, ":", nc, ":", cnonce, ":auth:", &method])
}

/// The `Authorization` of a request with this login. `example` is a header that FFmpeg has made for the same challenge with
/// another login or URI, so a digest keeps its nonces and its count (RFC 2617, 3.2.2).
#[must_use]
pub fn authorization(example: &str, login: (&str, &str), method: &str, uri: &str) -> String {
    let (user, password) = login;
    if !example.starts_with("Digest ") {
        return format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
    }
    let field = |name: &str| {
        let rest = example.split_once(&format!(" {name}="))?.1;
        match rest.strip_prefix('"') {
            Some(quoted) => quoted.split('"').next(),
            None => rest.split(',').next(),
        }
    };
    let [realm, nonce, cnonce, count] =
        ["realm", "nonce", "cnonce", "nc"].map(|it| field(it).unwrap_or_default());
    let mut secret = hex(&[user, ":", realm, ":", password]);
    if field("algorithm") == Some("MD5-sess") {
        secret = hex(&[&secret, ":", nonce, ":", cnonce]);
    }
    let quality = field("qop").map_or(String::new(), |qop| format!("{count}:{cnonce}:{qop}:"));
    let request = hex(&[method, ":", uri]);
    let response = hex(&[&secret, ":", nonce, ":", &quality, &request]);
    let changes = [("username", user), ("uri", uri), ("response", &response)];
    changes.iter().fold(example.to_owned(), |all, (name, new)| {
        let old = format!(" {name}=\"{}\"", field(name).unwrap_or_default());
        all.replacen(&old, &format!(" {name}=\"{new}\""), 1)
    })
}

fn md5(parts: &[&str]) -> [u8; 16] {
    let mut hash = Md5::new();
    for part in parts {
        hash.update(part.as_bytes());
    }
    hash.finalize().into()
}

fn hex(parts: &[&str]) -> String {
    hex::encode(md5(parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(0x6950_0000);

    /// As OBS Studio computes them.
    #[test]
    fn answers_are_those_of_encoders() {
        let user = ("bob", "Sal7", "secret");
        let answer = adobe_salted(user, ("Opaque99==", "8E8NWg=="));
        assert_eq!(answer, "zsjiaM1PogXj6uWZ5009lA==");
        let answer = llnw(
            "bob",
            "secret",
            "abcdef0123456789",
            ("00000001", "a4f33de8"),
        );
        assert_eq!(answer, "7d460e7954bf2a70bc538e5d040e7b16");
    }

    fn of(query: &str, now: Duration) -> Login {
        let password = Key::new("secret");
        let passwords = |user: &str| (user == "bob").then_some(&password);
        // The reference must outlive the call.
        login(query, passwords, now)
    }

    #[test]
    fn a_user_is_known_after_the_third_connection() {
        assert_eq!(of("", NOW), Login::Absent);
        assert_eq!(of("key=k&user=bob", NOW), Login::Absent);
        let Login::Again(asked) = of("authmod=adobe&user=bob", NOW) else {
            panic!("no challenge");
        };
        assert!(asked.len() < 255, "FFmpeg reads no more");
        let opaque = asked.rsplit_once("opaque=").unwrap().1;
        let answer = |password| {
            let response = adobe("bob", password, (opaque, "K=="));
            format!("authmod=adobe&user=bob&challenge=K==&response={response}&opaque={opaque}")
        };
        let user = Login::User("bob".to_owned(), Key::new("secret"));
        assert_eq!(of(&answer("secret"), NOW + VALID), user);
        let late = of(&answer("secret"), NOW + 2 * VALID);
        assert!(matches!(late, Login::Again(_)), "{late:?}");
        assert!(matches!(of(&answer("guess"), NOW), Login::Wrong(_)));
        let other = answer("secret").replace("user=bob", "user=eve");
        assert!(matches!(of(&other, NOW), Login::Wrong(_)));
    }
}
