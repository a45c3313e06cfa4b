//! Certificates that Selvage makes: for development, and for the links of a cluster.

use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use crate::tls::Files;

/// Names that a certificate for development is valid for.
const NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Loads `cert.pem` and `key.pem` from `dir`, or creates them.
///
/// # Errors
/// The folder cannot be created or written.
pub fn kept(dir: &Path) -> io::Result<Files> {
    let named = |what: &Path, error: io::Error| {
        io::Error::new(error.kind(), format!("{}: {error}", what.display()))
    };
    let files = Files {
        cert: dir.join("cert.pem"),
        key: dir.join("key.pem"),
    };
    if files.cert.exists() && files.key.exists() {
        return Ok(files);
    }
    crate::private::create_folders(dir).map_err(|error| named(dir, error))?;
    let made =
        rcgen::generate_simple_self_signed(NAMES.map(String::from)).map_err(io::Error::other)?;
    write_private(&files.key, &made.signing_key.serialize_pem())?;
    std::fs::write(&files.cert, made.cert.pem()).map_err(|error| named(&files.cert, error))?;
    Ok(files)
}

/// Certificates for mutual TLS, in PEM.
#[derive(derive_more::Debug)]
#[debug("ForLinks")]
pub struct ForLinks {
    /// The authority. Its key is not kept.
    pub ca: String,
    /// The certificate of all nodes.
    pub cert: String,
    /// Its key.
    pub key: String,
}

/// Makes an authority, and one certificate with this name for servers and clients. Neither expires.
///
/// # Errors
/// The name is invalid, or the system gives no random numbers.
pub fn for_links(name: &str) -> io::Result<ForLinks> {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
    let make = || {
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        authority
            .distinguished_name
            .push(DnType::CommonName, "Selvage links");
        let authority = CertifiedIssuer::self_signed(
            authority,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        )?;
        let (mut node, key) = (
            CertificateParams::new([name.to_owned()])?,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        );
        node.distinguished_name.push(DnType::CommonName, name);
        node.extended_key_usages = vec![ServerAuth, ClientAuth];
        Ok(ForLinks {
            ca: authority.pem(),
            cert: node.signed_by(&key, &authority)?.pem(),
            key: key.serialize_pem(),
        })
    };
    make().map_err(|error: rcgen::Error| io::Error::other(error))
}

/// Replaces a file by one that only its owner may read. After a crash, it is whole or unchanged.
///
/// # Errors
/// They name the file.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let write = || {
        let new = path.with_added_extension("new");
        // One that is left over may have other permissions.
        let _ = std::fs::remove_file(&new);
        let mut options = std::fs::OpenOptions::new();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(crate::private::FILE)
            .open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&new, path)
    };
    write().map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Identity;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_certificate_is_made_once_and_kept_from_others() {
        let dir = tempfile::tempdir().unwrap();
        let files = kept(&dir.path().join("deep/er")).unwrap();
        let first = Identity::from_files(files.clone())
            .unwrap()
            .certificate_pem();
        let again = Identity::from_files(kept(&dir.path().join("deep/er")).unwrap()).unwrap();
        assert_eq!(first, again.certificate_pem());
        let mode = std::fs::metadata(&files.key).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
