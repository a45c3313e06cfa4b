//! The account key, the certificate and the state of orders, in the data folder.
//!
//! ```text
//! acme/HOST-HASH/account.key    HOST and HASH are those of the directory's URL
//! acme/HOST-HASH/DOMAIN.pem     the key and the chain in one file, so that a crash cannot separate them
//! acme/HOST-HASH/DOMAIN.json    the failed orders, and an unfinished one with its key
//! ```
//!
//! A failed write does not stop a renewal: the file stays in memory until it can be written.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use node::problems::LastError;
use problems::renewal::History;
use rcgen::KeyPair;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tracing::warn;

/// The folder in the data folder.
pub(in crate::serve) const FOLDER: &str = "acme";

pub(super) struct Store {
    account_file: PathBuf,
    certificate_file: PathBuf,
    orders_file: PathBuf,
    account_key: Option<KeyPair>,
    orders: Orders,
    unsaved: BTreeMap<PathBuf, String>,
    error: LastError,
}

/// What the next start must know about earlier orders.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Orders {
    pub(super) history: History,
    pub(super) unfinished: Option<Unfinished>,
}

/// An order for which the authority may still issue a certificate, or has issued one.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Unfinished {
    pub(super) url: String,
    /// The private key of the certificate, in PEM.
    pub(super) key: String,
}

impl Store {
    /// Each directory has a folder of its own, so that the certificate of a staging authority is not served afterwards.
    pub(super) fn open(data: &Path, directory: &str, domain: &str) -> Self {
        let uri = directory.parse::<http::Uri>().unwrap_or_default();
        let [a, b, c, d, ..]: [u8; 32] = Sha256::digest(directory).into();
        let hash = u32::from_be_bytes([a, b, c, d]);
        let name = format!("{}-{hash:08x}", uri.host().unwrap_or_default());
        let folder = data.join(FOLDER).join(name);
        let account_file = folder.join("account.key");
        let certificate_file = folder.join(format!("{domain}.pem"));
        let orders_file = folder.join(format!("{domain}.json"));
        // A copy of the data folder may have lost its modes.
        for path in [
            &data.join(FOLDER),
            &folder,
            &account_file,
            &certificate_file,
            &orders_file,
        ] {
            node::private::restrict(path);
        }
        let account_key = read(&account_file).and_then(|pem| {
            let key = KeyPair::from_pem(&pem).ok();
            let key = key.filter(|it| it.algorithm() == &rcgen::PKCS_ECDSA_P256_SHA256);
            if key.is_none() {
                warn!(file = %account_file.display(), "the file has no P-256 key, so a new ACME account is needed");
            }
            key
        });
        let orders = read(&orders_file).and_then(|text| {
            // The parser's error may quote the key.
            let orders = serde_json::from_str(&text).ok();
            if orders.is_none() {
                warn!(file = %orders_file.display(), "the file is damaged, so earlier orders are forgotten");
            }
            orders
        });
        Self {
            account_file,
            certificate_file,
            orders_file,
            account_key,
            orders: orders.unwrap_or_default(),
            unsaved: BTreeMap::new(),
            error: LastError::default(),
        }
    }

    /// Why a file is not written yet.
    pub(super) fn error(&self) -> LastError {
        self.error.clone()
    }

    pub(super) fn certificate_file(&self) -> &Path {
        &self.certificate_file
    }

    /// The stored key and chain.
    pub(super) fn certificate(&self) -> Option<String> {
        read(&self.certificate_file)
    }

    pub(super) async fn save_certificate(&mut self, pem: String) {
        self.unsaved.insert(self.certificate_file.clone(), pem);
        self.flush().await;
    }

    pub(super) const fn orders(&self) -> &Orders {
        &self.orders
    }

    pub(super) async fn change_orders(&mut self, change: impl FnOnce(&mut Orders)) {
        change(&mut self.orders);
        let text = serde_json::to_string(&self.orders).unwrap_or_default();
        self.unsaved.insert(self.orders_file.clone(), text);
        self.flush().await;
    }

    /// The key that identifies the account. A new key is stored before it is registered with the authority.
    pub(super) async fn account_key(
        &mut self,
    ) -> Result<PrivatePkcs8KeyDer<'static>, rcgen::Error> {
        if let Some(key) = &self.account_key {
            return Ok(key.serialize_der().into());
        }
        // `instant_acme` accepts only P-256 account keys.
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let der = key.serialize_der();
        self.unsaved
            .insert(self.account_file.clone(), key.serialize_pem());
        self.account_key = Some(key);
        self.flush().await;
        Ok(der.into())
    }

    /// Writes the files that are only in memory.
    pub(super) async fn flush(&mut self) {
        if self.unsaved.is_empty() {
            return;
        }
        let files = self.unsaved.clone();
        let orders_file = self.orders_file.clone();
        let write_all = move || {
            // The orders are last: the stored order has the only copy of the key until the certificate is written.
            let (orders, others): (Vec<_>, Vec<_>) =
                files.iter().partition(|it| *it.0 == orders_file);
            others
                .into_iter()
                .chain(orders)
                .try_for_each(|(path, text)| write(path, text))
        };
        let written = node::task::spawn_blocking(write_all).await;
        let written = written.unwrap_or_else(|why| Err(io::Error::other(why)));
        if written.is_ok() {
            self.unsaved.clear();
        }
        self.error.set(written.err().map(|why| {
            format!("The certificate or the ACME account cannot be stored, so a restart would order a new one: {why}.")
        }));
    }
}

fn read(path: &Path) -> Option<String> {
    match fs::read_to_string(path) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            warn!(file = %path.display(), %error, "cannot read the file, so it is replaced");
            None
        }
    }
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    // The authority's folder, `acme`, and the data folder.
    let folders: Vec<_> = path.ancestors().skip(1).take(3).collect();
    if let Some(folder) = folders.first() {
        let named = |why: io::Error| io::Error::other(format!("{}: {why}", folder.display()));
        node::private::create_folders(folder).map_err(named)?;
    }
    node::certificate::write_private(path, text)?;
    folders.iter().try_for_each(|it| File::open(it)?.sync_all())
}
