//! The files of the applications that operators have deployed. [`settings::deployment`] has their versions.

use std::collections::BTreeMap;

use model::SlotOp;
use settings::Tables;
use settings::deployment::{Deployment, Version};
use tonic::Status;

use super::objects::Objects;
use super::writer::Writer;
use origin_raft::RaftHandle;

/// Bytes of the text of a version. The largest public scripts have some hundred kilobytes.
pub(crate) const TEXT_MAX: usize = 8 << 20;

/// The files of an application, by their paths.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// The current version of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Deployed {
    pub(super) version: String,
    /// Empty if they cannot be read: the application then refuses clients.
    pub(super) files: Files,
}

/// The applications that are deployed. Those that have not changed are taken from `known`.
pub(super) fn read(
    tables: &Tables,
    known: &BTreeMap<String, Deployed>,
) -> BTreeMap<String, Deployed> {
    let deployed = |(app, row): (&str, Deployment)| {
        let Version { number, files } = row.current?;
        let version = number.to_string();
        let is_same = |known: &&Deployed| known.version == version && !known.files.is_empty();
        let deployed = known.get(app).filter(is_same).cloned().unwrap_or_else(|| {
            let text = files.read(tables).and_then(|it| String::from_utf8(it).ok());
            let files = text.and_then(|it| unpack(&it).ok()).unwrap_or_default();
            Deployed { version, files }
        });
        Some((app.to_owned(), deployed))
    };
    tables.rows().filter_map(deployed).collect()
}

/// Reads files from JSON: an object with a text for each path, in which each character stands for one byte.
pub(super) fn unpack(text: &str) -> Result<Files, String> {
    let files: BTreeMap<String, String> =
        serde_json::from_str(text).map_err(|error| error.to_string())?;
    let bytes = |(path, content): (String, String)| {
        let bytes: Result<Vec<u8>, _> = content.chars().map(u8::try_from).collect();
        let bytes = bytes.map_err(|_| format!("{path} has characters that stand for no byte"))?;
        Ok((path, bytes))
    };
    files.into_iter().map(bytes).collect()
}

/// Empties the shared objects in which earlier releases kept deployments. Call this only after the migration.
pub(super) async fn clear_old(raft: &RaftHandle, objects: &Objects) -> Result<(), Status> {
    let leftovers = settings::migration::objects::leftovers(raft.state().await?.ledger());
    if !leftovers.is_empty() {
        let mut writer = Writer::new(objects);
        for key in &leftovers {
            writer.write(key, vec![SlotOp::Clear]).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_keep_their_bytes() {
        let files = unpack("{\"lib/a.asc\":\"\\u00ef\\u00bb\\u00bf\\r\\n\\u0000\"}").unwrap();
        assert_eq!(files["lib/a.asc"], [0xef, 0xbb, 0xbf, b'\r', b'\n', 0]);
        assert!(unpack("{\"a\":\"\u{100}\"}").unwrap_err().contains("a has"));
    }
}
