//! JSON Web Tokens (RFC 7519) of another server.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use access::{Network, Pattern, Token, TokenFault, Verb};
use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation, decode, decode_header};
use serde::Deserialize;
use serde_json::Value;

use super::key_set::KeySet;
use super::token_keys::{self, TokenKey};
use edge_config::May;

/// Verifies tokens.
#[derive(Clone, derive_more::Debug)]
#[debug("Tokens")]
pub(crate) struct Tokens {
    keys: Keys,
    expected: Expected,
}

/// What the configuration says about the claims of tokens.
#[derive(Clone, Default)]
pub(crate) struct Expected {
    /// A token's `aud` must include this value. Without a value, a token must have no `aud` (RFC 7519, 4.1.3).
    pub(crate) audience: Option<String>,
    /// A token's `iss` must be this value.
    pub(crate) issuer: Option<String>,
    /// The actions of a token without the claim `may`.
    pub(crate) about: Vec<Verb>,
}

#[derive(Clone)]
enum Keys {
    File(Arc<[TokenKey]>),
    Published(KeySet),
}

/// Bytes of a token. FFmpeg's addresses end at 1,024.
const TOKEN_MAX: usize = 8 * 1024;

/// The claims that are read.
#[derive(Deserialize)]
struct Claims {
    exp: Option<f64>,
    nbf: Option<f64>,
    aud: Option<Texts>,
    iss: Option<Value>,
    may: Option<Verbs>,
    on: Option<Texts>,
    /// Networks of the client.
    from: Option<Texts>,
    /// How many streams it may have at a time.
    at_once: Option<u32>,
    /// Signers also put numbers there.
    sub: Option<Value>,
    /// Anything but a text is ignored.
    name: Option<Value>,
}

/// Characters of `sub` and `name` that are shown.
const SUBJECT_MAX: usize = 128;

#[derive(Deserialize)]
#[serde(untagged)]
enum Texts {
    One(String),
    Many(Vec<String>),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Verbs {
    One(May),
    Many(Vec<May>),
}

impl Texts {
    fn all(&self) -> &[String] {
        match self {
            Self::One(one) => std::slice::from_ref(one),
            Self::Many(many) => many,
        }
    }
}

impl Tokens {
    /// Verifies with the keys in the text of a [file](token_keys::from_file).
    ///
    /// # Errors
    /// What is expected instead.
    pub(crate) fn new(text: &str, expected: Expected) -> Result<Self, &'static str> {
        Ok(Self {
            keys: Keys::File(token_keys::from_file(text)?.into()),
            expected,
        })
    }

    /// Verifies with the keys that a set has at the time of each call.
    pub(super) const fn published(set: KeySet, expected: Expected) -> Self {
        Self {
            keys: Keys::Published(set),
            expected,
        }
    }

    /// Whether [fetching the key set again](Self::refresh_keys) might make a token valid. Never true for keys of a file.
    pub(crate) fn lacks_key_for(&self, token: &str) -> bool {
        let Keys::Published(set) = &self.keys else {
            return false;
        };
        let Some(header) = header(token) else {
            return false;
        };
        let family = header.alg.family();
        let is_for_token = |key: &TokenKey| match (&header.kid, &key.id) {
            (Some(wanted), Some(id)) => wanted == id,
            (Some(_), None) => claims(token, header.alg, key).is_some(),
            (None, _) => key.key.family() == family,
        };
        family != AlgorithmFamily::Hmac && !set.keys().iter().any(is_for_token)
    }

    /// Why a published key set cannot be fetched.
    pub(super) fn failure(&self) -> Option<String> {
        match &self.keys {
            Keys::Published(set) => set.failure(),
            Keys::File(_) => None,
        }
    }

    /// Fetches a published key set again; see [`KeySet::refresh`].
    pub(crate) async fn refresh_keys(&self) {
        if let Keys::Published(set) = &self.keys {
            set.refresh().await;
        }
    }

    /// What a token allows a client at this address.
    ///
    /// # Errors
    /// It is not valid, or not yet.
    pub(crate) fn verify(
        &self,
        token: &str,
        address: IpAddr,
        now: Duration,
    ) -> Result<Token, TokenFault> {
        let algorithm = header(token).ok_or(TokenFault::Malformed)?.alg;
        let keys = match &self.keys {
            Keys::File(keys) => keys.clone(),
            Keys::Published(set) => set.keys(),
        };
        let claims = keys.iter().find_map(|key| claims(token, algorithm, key));
        let claims = Claims::deserialize(claims.ok_or(TokenFault::Signature)?);
        let grant = self.grant(&claims.map_err(|_| TokenFault::Claims)?, address, now)?;
        let id = token.to_owned();
        Ok(Token { id, ..grant })
    }

    fn grant(&self, claims: &Claims, address: IpAddr, now: Duration) -> Result<Token, TokenFault> {
        let time =
            |seconds: f64| Duration::try_from_secs_f64(seconds).map_err(|_| TokenFault::Claims);
        let is_for_us = match (&self.expected.audience, &claims.aud) {
            (Some(own), Some(named)) => named.all().contains(own),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if !is_for_us {
            return Err(TokenFault::Audience);
        }
        if let Some(issuer) = &self.expected.issuer
            && claims.iss.as_ref().and_then(Value::as_str) != Some(issuer)
        {
            return Err(TokenFault::Issuer);
        }
        // Clocks differ.
        if let Some(begin) = claims.nbf
            && time(begin)? > now + LEEWAY
        {
            return Err(TokenFault::Early);
        }
        if let Some(from) = &claims.from {
            let mut networks = from.all().iter().map(|from| from.parse::<Network>());
            if !networks.any(|from| from.is_ok_and(|from| from.has(address))) {
                return Err(TokenFault::Address);
            }
        }
        let on = claims.on.as_ref().ok_or(TokenFault::Claims)?.all().iter();
        let on: Result<Vec<Pattern>, ()> = on.map(|on| on.parse()).collect();
        let named = claims.may.as_ref().map(|may| match may {
            Verbs::One(may) => std::slice::from_ref(may),
            Verbs::Many(may) => may,
        });
        let until = match claims.exp {
            Some(end) => Some(time(end)?.saturating_add(LEEWAY)),
            None => None,
        };
        let subject = claims.sub.as_ref().map(|sub| {
            let text = sub.as_str().map_or_else(|| sub.to_string(), str::to_owned);
            text.chars()
                .filter(|it| !it.is_control())
                .take(SUBJECT_MAX)
                .collect()
        });
        let name = claims.name.as_ref().and_then(Value::as_str);
        Ok(Token {
            name: name.map(|it| it.chars().take(SUBJECT_MAX).collect()),
            may: named.map_or_else(|| self.expected.about.clone(), May::verbs),
            is_general: named.is_none(),
            // Links to play, which do not say what they allow, must not allow this.
            deletes: named.is_some_and(|may| may.contains(&May::Delete)),
            on: on.map_err(|()| TokenFault::Claims)?,
            until,
            at_once: claims
                .at_once
                .map(|most| most.clamp(1, access::AT_ONCE_MAX)),
            subject,
            ..Token::default()
        })
    }
}

fn header(token: &str) -> Option<jsonwebtoken::Header> {
    (token.len() <= TOKEN_MAX).then(|| decode_header(token).ok())?
}

/// The claims of a token that is signed with this key.
fn claims(token: &str, algorithm: Algorithm, key: &TokenKey) -> Option<Value> {
    if key.key.family() != algorithm.family() {
        return None;
    }
    let mut validation = Validation::new(algorithm);
    // The caller compares times and the audience, with its own clock.
    validation.required_spec_claims.clear();
    validation.validate_exp = false;
    validation.validate_aud = false;
    Some(decode(token, &key.key, &validation).ok()?.claims)
}

/// How far the clocks of signer and edge may be apart.
const LEEWAY: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use jsonwebtoken::{EncodingKey, Header, encode};
    use serde_json::json;

    use super::*;

    const NOW: Duration = Duration::from_secs(1_800_000_000);
    const AT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 7));
    const SECRET: &str = "a-shared-secret";

    fn expected(audience: Option<&str>, issuer: Option<&str>) -> Expected {
        Expected {
            audience: audience.map(str::to_owned),
            issuer: issuer.map(str::to_owned),
            about: vec![Verb::Play],
        }
    }

    fn tokens(text: &str) -> Tokens {
        Tokens::new(text, expected(None, None)).unwrap()
    }

    fn signed(claims: &serde_json::Value) -> String {
        let key = EncodingKey::from_secret(SECRET.as_bytes()).unwrap();
        encode(&Header::new(Algorithm::HS256), claims, &key).unwrap()
    }

    #[test]
    fn a_token_allows_what_it_says_until_it_ends() {
        let tokens = tokens(&format!("{SECRET}\r\n"));
        let end = NOW.as_secs() + 100;
        let grant = tokens.verify(&signed(&json!({"on": "live/a", "exp": end})), AT, NOW);
        let grant = grant.unwrap();
        assert!(grant.allows(Verb::Play, "live/a", NOW + Duration::from_secs(99)));
        assert!(!grant.allows(Verb::Play, "live/a", NOW + Duration::from_secs(161)));
        assert!(!grant.allows(Verb::Play, "live/b", NOW));
        assert!(!grant.allows(Verb::Publish, "live/a", NOW));
        let both = json!({"on": ["live/a", "live/b"], "may": ["play", "publish"]});
        let grant = tokens.verify(&signed(&both), AT, NOW).unwrap();
        assert!(grant.allows(Verb::Publish, "live/b", NOW));
        assert!(!grant.deletes);
        for (may, plays) in [(json!("delete"), false), (json!(["play", "delete"]), true)] {
            let deleting = signed(&json!({"on": "live/a", "may": may}));
            let grant = tokens.verify(&deleting, AT, NOW).unwrap();
            assert!(grant.deletes, "{may}");
            assert_eq!(grant.allows(Verb::Play, "live/a", NOW), plays, "{may}");
        }
        for (from, is_valid) in [
            (json!("192.0.2.7"), true),
            (json!(["10.0.0.0/8", "::ffff:192.0.2.0/120"]), true),
            (json!("192.0.2.8"), false),
            (json!("nowhere"), false),
            (json!([]), false),
        ] {
            let bound = signed(&json!({"on": "live", "from": from}));
            assert_eq!(tokens.verify(&bound, AT, NOW).is_ok(), is_valid, "{from}");
        }
    }

    #[test]
    fn a_token_for_another_audience_or_from_another_issuer_is_refused() {
        use TokenFault::{Audience, Issuer};
        for (audience, issuer, mut claims, fault) in [
            (None, None, json!({"iss": "anybody"}), None),
            (None, None, json!({"aud": "radio"}), Some(Audience)),
            (None, None, json!({"aud": []}), Some(Audience)),
            (Some("tv"), None, json!({}), Some(Audience)),
            (Some("tv"), None, json!({"aud": "radio"}), Some(Audience)),
            (Some("tv"), None, json!({"aud": ["radio", "tv"]}), None),
            (None, Some("ours"), json!({"iss": "ours"}), None),
            (None, Some("ours"), json!({"iss": "theirs"}), Some(Issuer)),
            (None, Some("ours"), json!({}), Some(Issuer)),
        ] {
            claims["on"] = "live".into();
            let tokens = Tokens::new(SECRET, expected(audience, issuer)).unwrap();
            let verified = tokens.verify(&signed(&claims), AT, NOW);
            assert_eq!(verified.err(), fault, "{audience:?} {issuer:?} {claims}");
        }
    }

    #[test]
    fn what_is_not_signed_for_this_server_is_no_token() {
        let open = json!({"on": "live"});
        let tokens = tokens(SECRET);
        let good = signed(&open);
        let (head, rest) = good.split_once('.').unwrap();
        let (body, _) = rest.split_once('.').unwrap();
        // {"alg":"none"}
        let none = format!("eyJhbGciOiJub25lIn0.{body}.");
        let long = format!("{head}.{}.", "a".repeat(TOKEN_MAX));
        let early = signed(&json!({"on": "live", "nbf": NOW.as_secs() + 100}));
        let nowhere = signed(&json!({"sub": "amy"}));
        let rubbish = ["", ".", "a.b.c", &good[..good.len() - 2]];
        for wrong in [&none, &long, &early, &nowhere]
            .map(String::as_str)
            .into_iter()
            .chain(rubbish)
        {
            assert!(tokens.verify(wrong, AT, NOW).is_err(), "{wrong}");
        }
        assert!(Tokens::new("\u{feff}\r\n", Expected::default()).is_err());
        assert!(Tokens::new("-----BEGIN PUBLIC KEY-----\nAAAA", Expected::default()).is_err());
    }

    /// A token with this `kid`, and the set that verifies it.
    fn issued(kid: &str) -> (String, String) {
        use base64::Engine as _;
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let x = base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(pair.public_key_raw());
        let set = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": kid, "x": x}]});
        let mut header = Header::new(Algorithm::EdDSA);
        header.kid = Some(kid.to_owned());
        let key = EncodingKey::from_ed_der(&pair.serialize_der());
        let token = encode(&header, &json!({"on": "live"}), &key).unwrap();
        (token, set.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_key_id_fetches_the_set_at_a_limited_rate() {
        // The text that the signer publishes, and the number of fetches.
        let signer = Arc::new(parking_lot::Mutex::new((String::new(), 0)));
        let shared = signer.clone();
        let download = move || {
            let mut signer = shared.lock();
            signer.1 += 1;
            node::task::boxed(std::future::ready(Ok(signer.0.clone())))
        };
        let set = KeySet::start(String::new(), Box::new(download));
        let tokens = Tokens::published(set, expected(None, None));
        tokens.refresh_keys().await;
        let (old, new) = (issued("old"), issued("new"));
        for (token, set) in [&old, &new] {
            assert!(tokens.lacks_key_for(token));
            signer.lock().0.clone_from(set);
            tokens.refresh_keys().await;
            assert!(!tokens.lacks_key_for(token) && tokens.verify(token, AT, NOW).is_ok());
        }
        assert!(tokens.verify(&old.0, AT, NOW).is_err());
        assert!(!tokens.lacks_key_for("a.b.c") && !tokens.lacks_key_for(&signed(&json!({}))));
        let (began, before) = (tokio::time::Instant::now(), signer.lock().1);
        for _ in 0..10 {
            futures_util::future::join_all((0..100).map(|_| tokens.refresh_keys())).await;
        }
        assert_eq!(signer.lock().1 - before, 10);
        assert_eq!(began.elapsed().as_secs(), 20);
    }

    /// A public key as a shared secret would let everybody sign.
    #[test]
    fn a_public_key_is_no_secret() {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let tokens = tokens(&pair.public_key_pem());
        let claims = json!({"on": "live"});
        let key = EncodingKey::from_ec_pem(pair.serialize_pem().as_bytes()).unwrap();
        let good = encode(&Header::new(Algorithm::ES256), &claims, &key).unwrap();
        assert!(tokens.verify(&good, AT, NOW).is_ok());
        let key = EncodingKey::from_secret(pair.public_key_pem().as_bytes()).unwrap();
        let forged = encode(&Header::new(Algorithm::HS256), &claims, &key).unwrap();
        assert!(tokens.verify(&forged, AT, NOW).is_err());
    }
}
