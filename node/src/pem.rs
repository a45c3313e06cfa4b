//! PEM files in the forms in which they occur: on one line, with escaped line ends, or after other
//! text.
//!
//! The PEM parser needs complete lines, and its errors quote what it cannot parse, which may be a
//! private key. So this module extracts the sections and passes each on in canonical form, and a
//! [`Flaw`] never contains text of the file.

use std::path::{Path, PathBuf};

use rustls::pki_types::pem::{PemObject as _, SectionKind};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// The beginning of `BEGIN` in base 64.
const ENCODED: &str = "LS0tLS1CRUdJTi";

/// The kind of a section of a PEM file.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Section {
    /// A certificate, in DER and as tidy PEM.
    Certificate(Vec<u8>, String),
    /// A private key in the clear, as tidy PEM.
    Key(String),
    /// A public key in DER: `SubjectPublicKeyInfo`, or PKCS #1.
    PublicKey(Vec<u8>),
    /// A private key that needs a password.
    EncryptedKey,
    /// Something else, as a phrase.
    Other(&'static str),
}

impl Section {
    /// A certificate or a key in PEM that any parser reads.
    pub(crate) fn pem(&self) -> Option<&str> {
        match self {
            Self::Certificate(_, pem) | Self::Key(pem) => Some(pem),
            Self::PublicKey(_) | Self::EncryptedKey | Self::Other(_) => None,
        }
    }
}

/// Why a file is not valid PEM. Contains no text of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Flaw {
    /// DER, PKCS #12, or a key store.
    #[error(
        "it is binary; convert it with `openssl x509 -inform der`, `openssl pkey -inform der` or \
         `openssl pkcs12 -nodes`"
    )]
    Binary,
    /// No section was found, and the file has NULs.
    #[error("it is not UTF-8; save the file as UTF-8")]
    NotText,
    /// A value of a Kubernetes secret that was not decoded.
    #[error("it is PEM in base 64; decode it with `base64 -d`")]
    Encoded,
    /// There is a `BEGIN` without its dashes or name.
    #[error("a BEGIN line is damaged; expected a line such as -----BEGIN CERTIFICATE-----")]
    Begin,
    /// A section does not end as it began.
    #[error("a section has no END line that matches its BEGIN line; the file may be truncated")]
    End,
    /// A section cannot be decoded.
    #[error("the base 64 between a BEGIN and an END line is damaged")]
    Base64,
}

/// Whether a text contains PEM, also in base 64. If it was configured instead of a path, it must
/// not be shown.
pub(crate) fn is_in(text: &str) -> bool {
    text.contains(BEGIN) || text.contains(ENCODED)
}

/// A path that cannot be read, for errors. If it is the content of a file, it is not repeated.
pub(crate) fn nameable(path: &Path) -> PathBuf {
    let text = path.to_string_lossy();
    if text.contains('\n') || text.contains("://") || is_in(&text) {
        return "(the content of a file instead of its path)".into();
    }
    path.to_owned()
}

/// All sections of a file, in their order.
pub(crate) fn sections(file: &[u8]) -> Result<Vec<Section>, Flaw> {
    // ASN.1 begins with a SEQUENCE that is longer than 127 bytes, a Java key store so.
    if matches!(file, [0x30, 0x81..=0xff, ..] | [0xfe, 0xed, 0xfe, 0xed, ..]) {
        return Err(Flaw::Binary);
    }
    // Comments may be in any encoding.
    let (text, ..) = encoding_rs::UTF_8.decode(file);
    let mut found = Vec::new();
    let mut rest = &*text;
    while let Some((_, begun)) = rest.split_once(BEGIN) {
        let (label, begun) = begun.split_once(DASHES).ok_or(Flaw::Begin)?;
        if label.contains(['\r', '\n']) {
            return Err(Flaw::Begin);
        }
        let (body, ended) = begun.split_once(END).ok_or(Flaw::End)?;
        if body.contains(BEGIN) {
            return Err(Flaw::End);
        }
        rest = ended.strip_prefix(label).ok_or(Flaw::End)?;
        found.push(section(label.trim(), body)?);
    }
    if found.is_empty() && text.trim_start().starts_with(ENCODED) {
        return Err(Flaw::Encoded);
    }
    if found.is_empty() && text.contains('\0') {
        return Err(Flaw::NotText);
    }
    if found.is_empty() && text.contains("BEGIN ") {
        return Err(Flaw::Begin);
    }
    Ok(found)
}

/// The DER of each public key and certificate in a PEM text. Other sections are skipped.
///
/// # Errors
/// The text is not valid PEM.
pub fn public_sections(text: &str) -> Result<Vec<Vec<u8>>, Flaw> {
    let der = |section| match section {
        Section::PublicKey(der) | Section::Certificate(der, _) => Some(der),
        Section::Key(_) | Section::EncryptedKey | Section::Other(_) => None,
    };
    let found = sections(text.as_bytes())?;
    Ok(found.into_iter().filter_map(der).collect())
}

fn section(label: &str, body: &str) -> Result<Section, Flaw> {
    let label = match label {
        "CERTIFICATE" | "X509 CERTIFICATE" => "CERTIFICATE",
        "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
            // RFC 1421, 4.6.1.1: how OpenSSL marks keys of the two older forms.
            if body.contains("ENCRYPTED") {
                return Ok(Section::EncryptedKey);
            }
            label
        }
        "ENCRYPTED PRIVATE KEY" => return Ok(Section::EncryptedKey),
        "OPENSSH PRIVATE KEY" => return Ok(Section::Other("a key of OpenSSH")),
        "PUBLIC KEY" | "RSA PUBLIC KEY" => "PUBLIC KEY",
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => {
            return Ok(Section::Other("a request for a certificate"));
        }
        "TRUSTED CERTIFICATE" => {
            return Ok(Section::Other("a certificate of `openssl x509 -trustout`"));
        }
        "PKCS7" => return Ok(Section::Other("PKCS #7")),
        _ => return Ok(Section::Other("something else")),
    };
    // Line ends that a JSON text or a variable has kept as two characters.
    let body = body.replace("\\r", "").replace("\\n", "");
    let body: Vec<char> = body.chars().filter(|c| !c.is_whitespace()).collect();
    let lines = body.chunks(64).map(String::from_iter);
    let body = lines.collect::<Vec<_>>().join("\n");
    let tidy = format!("{BEGIN}{label}{DASHES}\n{body}\n{END}{label}{DASHES}\n");
    match <(SectionKind, Vec<u8>)>::from_pem_slice(tidy.as_bytes()) {
        Ok((SectionKind::Certificate, der)) => Ok(Section::Certificate(der, tidy)),
        Ok((SectionKind::PublicKey, der)) => Ok(Section::PublicKey(der)),
        Ok(_) => Ok(Section::Key(tidy)),
        Err(_) => Err(Flaw::Base64),
    }
}

/// What a file without the expected section contains, as the end of a sentence.
pub(crate) fn instead(found: &[Section]) -> String {
    match found.first() {
        None => String::new(),
        Some(Section::Certificate(..)) => ", but a certificate; are the two files swapped?".into(),
        Some(Section::Key(_) | Section::EncryptedKey) => {
            ", but a private key; are the two files swapped?".into()
        }
        Some(Section::PublicKey(_)) => ", but a public key".into(),
        Some(Section::Other(what)) => format!(", but {what}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `AQIDBA==` and so on are the bytes 1, 2, 3, …
    fn pem(label: &str) -> String {
        format!("-----BEGIN {label}-----\nAQID\nBAUG\n-----END {label}-----\n")
    }

    fn only(text: &str) -> Section {
        let mut found = sections(text.as_bytes()).unwrap();
        assert_eq!(found.len(), 1);
        found.remove(0)
    }

    impl std::fmt::Debug for Section {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a section")
        }
    }

    #[test]
    fn line_breaks_may_be_lost_escaped_or_of_any_system() {
        let tidy = pem("CERTIFICATE");
        let key = pem("PRIVATE KEY");
        let marked = format!("\u{feff}{tidy}");
        for (lines, what) in [
            ("\r\n", "Windows"),
            ("\r", "old Mac"),
            ("", "none"),
            (" ", "spaces"),
            ("\\n", "escaped"),
            ("\\r\\n", "escaped, of Windows"),
            ("\n\n", "doubled"),
            ("\n  ", "indented"),
        ] {
            let untidy = marked.replace('\n', lines);
            let Section::Certificate(der, _) = only(&untidy) else {
                panic!("{what}: no certificate");
            };
            assert_eq!(der, [1, 2, 3, 4, 5, 6], "{what}");
            let Section::Key(read) = only(&key.replace('\n', lines)) else {
                panic!("{what}: no key");
            };
            assert_eq!(read, key.replace("AQID\nBAUG", "AQIDBAUG"), "{what}");
        }
    }

    #[test]
    fn text_around_the_sections_is_passed_over() {
        let text = format!(
            "Bag Attributes\n    friendlyName: x\n{}{}# and\n{}",
            pem("EC PARAMETERS"),
            pem("EC PRIVATE KEY"),
            pem("CERTIFICATE")
        );
        let found = sections(text.as_bytes()).unwrap();
        assert!(matches!(
            found[..],
            [Section::Other(_), Section::Key(_), Section::Certificate(..)]
        ));
    }

    #[test]
    fn encrypted_keys_are_recognized() {
        let legacy = pem("RSA PRIVATE KEY").replace(
            "AQID\n",
            "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,0011\n\nAQID\n",
        );
        assert!(only(&legacy) == Section::EncryptedKey);
        assert!(only(&legacy.replace('\n', "")) == Section::EncryptedKey);
        assert!(only(&pem("ENCRYPTED PRIVATE KEY")) == Section::EncryptedKey);
    }

    #[test]
    fn a_flaw_is_named() {
        let tidy = pem("PRIVATE KEY");
        for (text, flaw) in [
            (tidy.replace("-----END PRIVATE KEY-----", ""), Flaw::End),
            (
                tidy.replace("END PRIVATE KEY", "END CERTIFICATE"),
                Flaw::End,
            ),
            (
                tidy.replace("BEGIN PRIVATE KEY-----", "BEGIN PRIVATE KEY"),
                Flaw::Begin,
            ),
            (tidy.replace("-----", "---"), Flaw::Begin),
            (tidy.replace("AQID", "AQ!D"), Flaw::Base64),
            ("LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0t".into(), Flaw::Encoded),
        ] {
            assert!(sections(text.as_bytes()) == Err(flaw), "{text}");
        }
        assert!(sections(&[0x30, 0x82, 1, 2]) == Err(Flaw::Binary));
        assert!(sections(b"-\0-\0-\0-\0-\0B\0") == Err(Flaw::NotText));
        assert!(sections(b"").is_ok_and(|found| found.is_empty()));
    }
}
