//! What the script of an application lets a client use: `Client.readAccess` and `Client.writeAccess`.

use model::{AppInstance, InstanceName, StreamKey};

use super::{Cause, Refusal};
use crate::Verb;
use crate::pattern::{is_in_folders, is_within};

/// The answer of a script that has accepted a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptAccess {
    /// The instance that has answered.
    pub at: AppInstance,
    /// Folders of streams and shared objects, separated by semicolons. `/` is all of them.
    pub read: String,
    /// The same for publishing and writing.
    pub write: String,
}

impl ScriptAccess {
    pub(super) fn may_play(&self, stream: &StreamKey) -> Result<(), Refusal> {
        let why = "The application does not let you play this stream.";
        self.check(&self.read, stream, why)
    }

    pub(super) fn may_publish(&self, stream: &StreamKey) -> Result<(), Refusal> {
        let why = "The application does not let you publish this stream.";
        self.check(&self.write, stream, why)
    }

    /// Clients split a path into instance and name at different places, so a folder may begin below the instance, below
    /// an instance above it, or below the application.
    fn check(&self, list: &str, stream: &StreamKey, why: &str) -> Result<(), Refusal> {
        let (path, own) = (stream.path(), format!("{}/", self.at));
        let bases = own.match_indices('/').map(|(slash, _)| &own[..=slash]);
        let mut names = bases.filter_map(|base| path.strip_prefix(base));
        let is_allowed = match stream.at.app == self.at.app {
            true => names.any(|name| is_in_folders(name, folders(list))),
            // A stream key or the webhook has named a stream in another application.
            false => folders(list).next().is_some(),
        };
        is_allowed.ok_or_else(|| Refusal::new(Cause::Denied, "script_denied", why))
    }

    /// The folders that both the rules and the script allow.
    pub(super) fn narrow(&self, verb: Verb, ruled: &[String]) -> Vec<String> {
        let list = if verb == Verb::Write {
            &self.write
        } else {
            &self.read
        };
        if folders(list).any(|folder| folder == "/") {
            return ruled.to_vec();
        }
        let mut both = Vec::new();
        for folder in ruled.iter().filter(|folder| !folder.is_empty()) {
            for other in folders(list) {
                if is_within(other, folder) {
                    both.push(other.to_owned());
                } else if is_within(folder, other) {
                    both.push(folder.clone());
                }
            }
        }
        both
    }
}

/// Folders in the name of a stream, in an application with a script. Each folder is an instance that must accept the client, and
/// may have to be started.
const OWNERS_MAX: usize = 8;

/// The instances that a stream belongs to, from the outermost.
///
/// A path does not say where the instance ends: `chat/a/b/x` is the stream `b/x` of `chat/a`, and the stream `x` of
/// `chat/a/b`. Either may be private, so both are owners. The default instance owns only streams without a folder, since
/// many applications reject its clients.
pub(super) fn owners(stream: &StreamKey) -> Result<Vec<AppInstance>, Refusal> {
    let path = stream.path();
    let below = path.split_once('/').map_or("", |(_, below)| below);
    let folders = below.match_indices('/').map(|(slash, _)| &below[..slash]);
    let mut instances: Vec<_> = folders
        .filter_map(|it| InstanceName::new(it).ok())
        .collect();
    if instances.len() > OWNERS_MAX {
        let why = format!(
            "In an application with a script, a stream's name has at most {OWNERS_MAX} folders."
        );
        return Err(Refusal::new(Cause::Denied, "limit", why));
    }
    if instances.is_empty() {
        instances.push(InstanceName::default_instance());
    }
    let owner = |instance| AppInstance {
        instance,
        ..stream.at.clone()
    };
    Ok(instances.into_iter().map(owner).collect())
}

fn folders(list: &str) -> impl Iterator<Item = &str> {
    let folders = list.split([';', ',']).map(str::trim);
    folders.filter(|folder| !folder.is_empty())
}

#[cfg(test)]
mod tests {
    use model::VhostName;

    use super::*;

    fn access(instance: &str, read: &str) -> ScriptAccess {
        ScriptAccess {
            at: AppInstance::at_path(VhostName::default_vhost(), instance).unwrap(),
            read: read.to_owned(),
            write: String::new(),
        }
    }

    #[test]
    fn a_script_can_only_take_access_away() {
        let list = |text: &str| {
            text.split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        for (allowed, by, both) in [
            ("/", "/", "/"),
            ("rooms private", "/", "rooms private"),
            ("/", "rooms/1; lobby", "rooms/1 lobby"),
            ("rooms", "rooms/1;private", "rooms/1"),
            ("rooms/1", "/rooms", "rooms/1"),
            ("roomservice", "rooms", ""),
            ("/", "", ""),
            ("", "/", ""),
        ] {
            let narrowed = access("chat", by).narrow(Verb::Read, &list(allowed));
            assert_eq!(narrowed, list(both), "{allowed} by {by}");
        }
    }

    #[test]
    fn folders_are_about_streams_wherever_the_client_splits_the_path() {
        for (instance, read, path, is_allowed) in [
            ("tv", "open", "tv/open/a", true),
            ("tv/open", "open", "tv/open/a", true),
            ("tv/room", "open", "tv/room/open/a", true),
            ("tv/room/open", "open", "tv/room/open/a", true),
            ("tv/room", "open", "tv/room/closed/open/a", false),
            ("tv", "open", "tv/closed/a", false),
            ("tv", "open", "tv/opened/a", false),
            ("tv", "open; a", "tv/a", true),
            ("tv", "", "tv/a", false),
            ("tv", "", "other/a", false),
            ("tv", "/", "tv/a", true),
        ] {
            let stream = StreamKey::at_path(VhostName::default_vhost(), path).unwrap();
            let access = access(instance, read);
            assert_eq!(
                access.may_play(&stream).is_ok(),
                is_allowed,
                "{instance} {read} {path}"
            );
            assert!(access.may_publish(&stream).is_err());
        }
    }
}
