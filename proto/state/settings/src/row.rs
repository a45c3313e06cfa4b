//! How rows are encoded. Most are JSON, so a later release can add fields.

use access::issued::Hash;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Makes a type the JSON row of a table.
macro_rules! json_table {
    ($row:ty, $table:literal) => {
        impl ledger::tables::Schema for $row {
            const TABLE: &'static str = $table;

            fn encode(&self) -> bytes::Bytes {
                // A copy, because the vector has spare capacity and the row stays in memory.
                bytes::Bytes::copy_from_slice(&serde_json::to_vec(self).unwrap_or_default())
            }

            fn decode(bytes: &[u8]) -> Option<Self> {
                serde_json::from_slice(bytes).ok()
            }
        }
    };
}
pub(crate) use json_table;

/// SHA-256 of a secret. A row has it in Base64.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SecretHash(pub Hash);

impl SecretHash {
    /// The first eight bytes in hexadecimal digits.
    pub(crate) fn short(self) -> String {
        hex::encode(&self.0[..8])
    }
}

impl Serialize for SecretHash {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD_NO_PAD.encode(self.0))
    }
}

impl<'de> Deserialize<'de> for SecretHash {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = STANDARD_NO_PAD.decode(String::deserialize(from)?).ok();
        let hash = bytes.and_then(|it| Hash::try_from(it).ok());
        hash.map(Self)
            .ok_or_else(|| serde::de::Error::custom("expected 32 bytes in Base64"))
    }
}
