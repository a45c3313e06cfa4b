use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey, crypto};
use rcgen::{CertificateParams, KeyPair, PublicKeyData as _};
use serde_json::json;

use super::*;

fn families(text: &str) -> Result<Vec<AlgorithmFamily>, &'static str> {
    from_file(text).map(|keys| keys.iter().map(|key| key.key.family()).collect())
}

fn wrapped(text: &str) -> String {
    let lines = text.as_bytes().chunks(64).map(String::from_utf8_lossy);
    lines.collect::<Vec<_>>().join("\n")
}

fn jwk(pair: &KeyPair) -> Value {
    let (x, y) = pair.public_key_raw()[1..].split_at(32);
    let [x, y] = [x, y].map(|part| URL_SAFE_NO_PAD.encode(part));
    json!({"kty": "EC", "crv": "P-256", "x": x, "y": y})
}

#[test]
fn a_public_key_verifies_in_each_supported_form() {
    let (pair, other) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let signer = EncodingKey::from_ec_der(&pair.serialize_der());
    let signature = crypto::sign(b"text", &signer, Algorithm::ES256).unwrap();
    let der = pair.subject_public_key_info();
    let certificate = CertificateParams::default().self_signed(&pair).unwrap();
    let other_bare = STANDARD.encode(other.subject_public_key_info());
    for form in [
        pair.public_key_pem(),
        other.public_key_pem() + &pair.public_key_pem(),
        other.public_key_pem() + &certificate.pem(),
        json!({"1": certificate.pem()}).to_string(),
        STANDARD.encode(&der),
        URL_SAFE_NO_PAD.encode(&der),
        wrapped(&STANDARD.encode(&der)),
        format!("# two\n{other_bare}\n{}", STANDARD.encode(&der)),
        wrapped(&STANDARD.encode(certificate.der())),
        jwk(&pair).to_string(),
        format!("{:#}", jwk(&pair)),
        json!([jwk(&other), jwk(&pair)]).to_string(),
        json!({"keys": [jwk(&pair)]}).to_string(),
    ] {
        for text in [format!("\u{feff}{}\r\n", form.replace('\n', "\r\n")), form] {
            let keys = from_file(&text).unwrap();
            assert!(
                keys.iter()
                    .all(|key| key.key.family() == AlgorithmFamily::Ec),
                "{text}"
            );
            let verify =
                |key: &TokenKey| crypto::verify(&signature, b"text", &key.key, Algorithm::ES256);
            assert!(keys.iter().any(|key| verify(key).unwrap()), "{text}");
        }
    }
}

#[test]
fn each_key_of_a_file_has_its_own_family() {
    let pem = |label, der: &[u8]| {
        let body = STANDARD.encode(der);
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    };
    // A modulus of 2048 bits, and the exponent 65537.
    let pkcs1 = [
        &b"\x30\x82\x01\x0a\x02\x82\x01\x01\0"[..],
        &[0xab; 256],
        b"\x02\x03\x01\0\x01",
    ]
    .concat();
    let info = [
        b"\x30\x82\x01\x22\x30\x0d\x06\x09",
        RSA,
        b"\x05\0\x03\x82\x01\x0f\0",
        &pkcs1,
    ]
    .concat();
    let ed = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let text = pem("RSA PUBLIC KEY", &pkcs1) + &pem("PUBLIC KEY", &info) + &ed.public_key_pem();
    assert_eq!(
        families(&text),
        Ok(vec![
            AlgorithmFamily::Rsa,
            AlgorithmFamily::Rsa,
            AlgorithmFamily::Ed
        ])
    );
    let bare = STANDARD.encode(pkcs1);
    assert_eq!(families(&bare), Ok(vec![AlgorithmFamily::Rsa]));
    assert!(families(&bare[..100]).is_err());
}

#[test]
fn a_public_key_in_another_form_is_refused() {
    let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let der = pair.subject_public_key_info();
    let (bare, jwk) = (STANDARD.encode(&der), jwk(&pair).to_string());
    let ssh = |kind: &str| {
        let len = u32::try_from(kind.len()).unwrap().to_be_bytes();
        let blob = STANDARD.encode([&len, kind.as_bytes(), &[7; 36]].concat());
        [format!("{kind} {blob} amy@host"), blob]
    };
    let forms = [
        format!("a-secret\n{bare}"),
        format!("a-secret\n{}", wrapped(&bare)),
        format!("KEY=\"{bare}\""),
        bare[..61].to_owned(),
        der.iter().map(|byte| format!("{byte:02x}")).collect(),
        der.iter().map(|byte| format!("{byte:02X}:")).collect(),
        String::from_utf8_lossy(&der).into_owned(),
        STANDARD.encode(pair.public_key_raw()),
        STANDARD.encode(pair.public_key_pem()),
        STANDARD.encode(&jwk),
        pair.public_key_pem().replace("-----", "---- "),
        pair.serialize_pem(),
        format!("# signer\n{jwk}"),
        format!("{jwk}\n{jwk}"),
        jwk[..jwk.len() - 1].to_owned(),
        json!(jwk).to_string(),
        jwk.replace("P-256", "unknown"),
        "<RSAKeyValue><Modulus>q6ur</Modulus></RSAKeyValue>".to_owned(),
    ];
    let ssh = ["ssh-rsa", "ssh-ed25519", "ecdsa-sha2-nistp256"].map(ssh);
    for text in forms.iter().chain(ssh.iter().flatten()) {
        assert!(families(text).is_err(), "{text}");
    }
}

#[test]
fn keys_of_a_set_are_good_for_what_they_say() {
    let signs = jwk(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let mut encrypts = signs.clone();
    encrypts["use"] = "enc".into();
    let (unknown, secret) = (json!({"kty": "AKP"}), json!({"kty": "oct", "k": "AAAA"}));
    let set = json!({"keys": [unknown, signs, encrypts, secret]});
    assert_eq!(from_key_set(&set.to_string()).len(), 1);
    assert!(from_key_set("a-shared-secret").is_empty());
}

proptest::proptest! {
    #[test]
    fn usual_secrets_stay_secrets(bytes in proptest::collection::vec(0..=255u8, 16..=64), is_sequence: bool) {
        let mut bytes = bytes;
        if is_sequence {
            bytes[0] = 0x30;
        }
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        for secret in [STANDARD.encode(&bytes), hex, "{a pass phrase".to_owned(), "12345".to_owned()] {
            assert_eq!(families(&secret), Ok(vec![AlgorithmFamily::Hmac]), "{secret}");
        }
    }
}
