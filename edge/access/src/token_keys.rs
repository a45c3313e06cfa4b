//! Reads the keys that verify tokens.
//!
//! A public key must never be taken for a shared secret, because everybody could then sign. So a text is a list of
//! secrets only if nothing in it looks like a public key in any encoding.

#[cfg(test)]
mod tests;

use access::keys_in;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use serde_json::Value;
use simple_asn1::{ASN1Block, from_der};

/// A key that verifies signatures.
#[derive(Clone)]
pub(super) struct TokenKey {
    /// `kid` of a JSON Web Key.
    pub(super) id: Option<String>,
    pub(super) key: DecodingKey,
}

const EXPECTED_ANY: &str = "a public key in PEM, a JSON Web Key Set, or a shared secret";
const EXPECTED_PEM: &str =
    "complete PEM with public keys or certificates for RSA, P-256, P-384 or Ed25519";
const EXPECTED_JWK: &str = "a JSON Web Key or Key Set with a public key for signatures";
const EXPECTED_NO_MIX: &str = "only public keys, in PEM or as JSON Web Keys, or only shared secrets. \
    The file seems to have a public key in another form, which is no secret; convert it with \
    `openssl pkey -pubin -inform der` or `ssh-keygen -e -m pkcs8`";

/// The keys of a file: JSON Web Keys, public keys or certificates in PEM or as Base64 of DER, or shared secrets.
///
/// # Errors
/// What is expected instead. It contains no text of the file.
pub(super) fn from_file(text: &str) -> Result<Vec<TokenKey>, &'static str> {
    let json = parse_json(text).filter(|json| json.is_object() || json.is_array());
    let listed = json.as_ref().map(json_keys).unwrap_or_default();
    if !listed.is_empty() {
        return Ok(listed);
    }
    if text.contains("-----BEGIN") {
        let sections = node::tls::public_sections(text).map_err(|_| EXPECTED_PEM)?;
        let keys: Option<Vec<_>> = sections.iter().map(|der| der_key(der)).collect();
        return keys.filter(|keys| !keys.is_empty()).ok_or(EXPECTED_PEM);
    }
    if json.is_some() {
        return Err(EXPECTED_JWK);
    }
    let lines = keys_in(text);
    let lines: Vec<&[u8]> = lines.iter().map(access::Key::as_bytes).collect();
    if lines.is_empty() {
        return Err(EXPECTED_ANY);
    }
    let joined = lines.concat();
    let bare_key = |text: &&[u8]| der_key(&base64(text));
    let bare: Option<Vec<_>> = lines.iter().map(bare_key).collect();
    if let Some(keys) = bare.or_else(|| Some(vec![bare_key(&joined.as_slice())?])) {
        return Ok(keys);
    }
    if lines.iter().any(|line| may_be_public(line)) || may_be_public(&joined) {
        return Err(EXPECTED_NO_MIX);
    }
    let secret = |line: &&[u8]| {
        let key = DecodingKey::from_secret(line).map_err(|_| EXPECTED_ANY)?;
        Ok(TokenKey { id: None, key })
    };
    lines.iter().map(secret).collect()
}

/// The public keys for signatures in a JSON Web Key Set. Keys of other kinds are skipped.
pub(super) fn from_key_set(text: &str) -> Vec<TokenKey> {
    parse_json(text).as_ref().map(json_keys).unwrap_or_default()
}

fn parse_json(text: &str) -> Option<Value> {
    serde_json::from_str(text.trim_start_matches('\u{feff}')).ok()
}

/// Reads a set, a list of keys, or one key.
fn json_keys(json: &Value) -> Vec<TokenKey> {
    let key = |key: &Value| {
        let jwk: Jwk = serde_json::from_value(key.clone()).ok()?;
        let (id, key) = (jwk.common.key_id.clone(), DecodingKey::from_jwk(&jwk).ok()?);
        let is_for_signatures = jwk.common.public_key_use != Some(PublicKeyUse::Encryption);
        (is_for_signatures && key.family() != AlgorithmFamily::Hmac).then_some(TokenKey { id, key })
    };
    let list = json.get("keys").unwrap_or(json).as_array();
    let list = list.map_or(std::slice::from_ref(json), Vec::as_slice);
    list.iter().filter_map(key).collect()
}

/// The key in a `SubjectPublicKeyInfo`, a certificate, or a PKCS #1 public key.
fn der_key(der: &[u8]) -> Option<TokenKey> {
    // The parser is given only what begins as a SEQUENCE.
    let blocks = der.starts_with(&[0x30]).then(|| from_der(der).ok())??;
    let [outer @ ASN1Block::Sequence(_, fields)] = blocks.as_slice() else {
        return None;
    };
    let key = match fields.as_slice() {
        [ASN1Block::Integer(..), ASN1Block::Integer(..)] => DecodingKey::from_rsa_der(der),
        [ASN1Block::Sequence(_, signed), _, _] => signed.iter().find_map(key_info)?,
        _ => key_info(outer)?,
    };
    Some(TokenKey { id: None, key })
}

/// Reads a `SubjectPublicKeyInfo` (RFC 5280, 4.1).
fn key_info(block: &ASN1Block) -> Option<DecodingKey> {
    let ASN1Block::Sequence(_, fields) = block else {
        return None;
    };
    let [
        ASN1Block::Sequence(_, algorithm),
        ASN1Block::BitString(_, _, key),
    ] = fields.as_slice()
    else {
        return None;
    };
    let oid = |index: usize| {
        let ASN1Block::ObjectIdentifier(_, oid) = algorithm.get(index)? else {
            return None;
        };
        oid.as_raw().ok()
    };
    match (oid(0)?.as_slice(), oid(1).as_deref()) {
        (RSA, _) => Some(DecodingKey::from_rsa_der(key)),
        (EC, Some(P256 | P384)) => Some(DecodingKey::from_ec_der(key)),
        (ED25519, _) => Some(DecodingKey::from_ed_der(key)),
        _ => None,
    }
}

// Object identifiers, as DER encodes them.
const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
const EC: &[u8] = b"\x2a\x86\x48\xce\x3d\x02\x01";
const P256: &[u8] = b"\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x2b\x81\x04\x00\x22";
const ED25519: &[u8] = b"\x2b\x65\x70";

/// Parts of public keys that are too long to occur in a random secret.
const MARKERS: [&[u8]; 18] = [
    // DER: the identifiers of all RSA, EC and DSA keys, and those of the Edwards curves with their header.
    b"\x2a\x86\x48\x86\xf7\x0d",
    b"\x2a\x86\x48\xce",
    b"\x30\x05\x06\x03\x2b\x65",
    // OpenSSH.
    b"\0\0\0\x07ssh-",
    b"ssh-ed25519",
    b"ecdsa-sha2-",
    // PEM, RFC 4716, and the text form of OpenSSL.
    b"PUBLIC KEY",
    b"CERTIFICATE",
    b"-----BEGIN",
    b"Public-Key:",
    // A JSON Web Key that is damaged, escaped, or written in another language.
    b"\"kty\"",
    b"\"kty\\",
    b"'kty'",
    b"kty: ",
    b"kty:\"",
    b"kty = ",
    // XML Signature.
    b"KeyValue>",
    b"Modulus>",
];

/// Whether a text has a public key, as it is or in Base64 or hexadecimal digits.
fn may_be_public(text: &[u8]) -> bool {
    let has_marker = |bytes: &[u8]| {
        let has = |marker: &&[u8]| bytes.windows(marker.len()).any(|part| part == *marker);
        MARKERS.iter().any(has)
    };
    let is_key = |bytes: &[u8]| {
        let is_pkcs1 = matches!(
            bytes,
            [0x30, 0x82, _, _, 0x02, 0x82, ..] | [0x30, 0x81, _, 0x02, 0x81, ..]
        );
        // An uncompressed point of P-256, P-384 or P-521.
        let is_point = matches!((bytes.first(), bytes.len()), (Some(4), 65 | 97 | 133));
        is_pkcs1 || is_point || has_marker(bytes)
    };
    let is_binary = |byte: &u8| byte.is_ascii_control() && *byte != b'\t';
    let mut words = text.split(|byte| !byte.is_ascii_alphanumeric() && !b"+/-_".contains(byte));
    text.iter().any(is_binary)
        || has_marker(text)
        || is_key(&hex(text))
        || words.any(|word| is_key(&base64(word)))
}

/// Decodes Base64 of either alphabet, with or without padding. Of a fragment, the complete groups are decoded. The
/// result is empty for other text.
fn base64(text: &[u8]) -> Vec<u8> {
    let digits = text.iter().filter_map(|byte| match byte {
        b'-' => Some(b'+'),
        b'_' => Some(b'/'),
        b'=' | b' ' => None,
        other => Some(*other),
    });
    let digits: Vec<u8> = digits.collect();
    let groups = &digits[..digits.len() / 4 * 4];
    let decoded = STANDARD_NO_PAD.decode(&digits);
    decoded
        .or_else(|_| STANDARD_NO_PAD.decode(groups))
        .unwrap_or_default()
}

/// Decodes hexadecimal digits, which may be separated. The result is empty for other text.
fn hex(text: &[u8]) -> Vec<u8> {
    let digits = text.strip_prefix(b"0x").unwrap_or(text).iter();
    let digits: Vec<u8> = digits
        .copied()
        .filter(|byte| !b": ".contains(byte))
        .collect();
    hex::decode(&digits[..digits.len() / 2 * 2]).unwrap_or_default()
}
