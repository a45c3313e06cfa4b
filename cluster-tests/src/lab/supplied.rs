//! The settings that the lab supplies to the edges, origins and commands of tests.
//!
//! The program's defaults admit nobody, and record. Most tests are about something else, so [`Process`](super::Process) adds the
//! secrets of the lab and the settings below as variables. A key that the test sets itself, by a file or a variable, stays as it is.
//! `selvage serve` and `selvage dev` get nothing, and neither does a command line that a shell runs.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// The file with the link secret of the lab's nodes.
pub const LINK_SECRET_FILE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/src/lab/supplied/link.secret");

/// The file with the [token](super::api::TOKEN) of their admin ports.
pub const TOKEN_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/lab/supplied/admin.token");

/// A process with this variable gets nothing from the lab.
pub const NOTHING: (&str, &str) = ("SELVAGETEST_DEFAULTS", "1");

const LINK_SECRET: (&str, &str) = ("link.secret_file", LINK_SECRET_FILE);
const TOKEN: (&str, &str) = ("admin.token_file", TOKEN_FILE);

/// Publishers need no key, players get recordings, and no job starts that the test has not asked for.
const EDGE: [(&str, &str); 5] = [
    LINK_SECRET,
    ("access.trust_loopback", "true"),
    ("play.live_only", "[]"),
    ("jobs.default_fallback", "0s"),
    ("jobs.confirm_hosts", "false"),
];

const ORIGIN: [(&str, &str); 2] = [LINK_SECRET, ("record.streams", "[]")];

/// The variables to add to a command. Launchers such as `nsenter` may precede the program.
pub fn variables(command: &Command) -> Vec<(String, &'static str)> {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<_> = words.skip_while(|word| !is_selvage(word)).collect();
    let Some(name) = words.get(1).and_then(|word| word.to_str()) else {
        return Vec::new();
    };
    let variable = |wanted: &str| command.get_envs().find(|(name, _)| *name == wanted)?.1;
    let flag = |wanted: &str| words.iter().skip_while(|word| **word != wanted).nth(1);
    let folder = command.get_current_dir().unwrap_or(Path::new("."));
    let file = flag("--config").copied().or(variable("SELVAGE_CONFIG"));
    let config = file.and_then(|file| read(&folder.join(file)));
    let is_set = |key: &str| {
        let in_file = |config| key.split('.').try_fold(config, toml::Value::get);
        variable(&variable_of(key)).is_some() || config.as_ref().and_then(in_file).is_some()
    };
    let has_port = flag("--admin").is_some() || is_set("admin.listen");
    let token = has_port.then_some(TOKEN);
    let supplied: Vec<_> = match name {
        _ if variable(NOTHING.0).is_some() => Vec::new(),
        "serve" | "dev" | "bench" => Vec::new(),
        "edge" => EDGE.into_iter().chain(token).collect(),
        "origin" => ORIGIN.into_iter().chain(token).collect(),
        "cluster" => vec![LINK_SECRET],
        // The command finds the token of the `selvage serve` in its folder.
        _ if folder.join("selvage-data/admin.token").exists() => Vec::new(),
        _ => vec![TOKEN],
    };
    let missing = supplied.into_iter().filter(|(key, _)| !is_set(key));
    missing
        .map(|(key, value)| (variable_of(key), value))
        .collect()
}

/// The variable that sets a key such as `cluster.edge_lease`.
pub fn variable_of(key: &str) -> String {
    format!("SELVAGE_{}", key.replace('.', "__").to_uppercase())
}

/// Builds of other releases have names such as `selvage-0.5.0`.
fn is_selvage(word: &OsStr) -> bool {
    let (path, name) = (Path::new(word), Path::new(word).file_name());
    name.is_some_and(|name| name.to_string_lossy().starts_with("selvage")) && path.is_file()
}

fn read(path: &Path) -> Option<toml::Value> {
    // Some tests name a pipe, which only the node may read.
    let text = path.is_file().then(|| std::fs::read_to_string(path))?;
    toml::from_str(text.ok()?.trim_start_matches('\u{feff}')).ok()
}
