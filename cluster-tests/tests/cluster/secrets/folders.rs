//! The data folder, as release 0.3.0 has left it.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Command;

use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{Process, SOON, ports, until_ok};
use serde_json::json;

use super::canaries::{canary, walk};
use crate::jobs::stage::with_ffmpeg;
use crate::product::site::Api;

/// Starts `selvage serve` with the umask 0.
fn serve(launch: &Launch, folder: &Path, data: &str) -> (Process, Api) {
    let (any, mut command) = (ports::any(), Command::new("sh"));
    let line =
        format!("umask 0; exec \"$0\" serve --data {data} --rtmp {any} --http {any} --admin {any}");
    command
        .args(["-c", &line])
        .arg(launch.command().get_program());
    let own = launch.command();
    for (removed, _) in own.get_envs() {
        command.env_remove(removed);
    }
    let mut process = Process::spawn("serve", command.current_dir(folder));
    let addr = process.listening("edge-0", "admin");
    let token = fs::read_to_string(folder.join(data).join("admin.token")).unwrap();
    let token = token.trim().to_owned();
    (process, Api { addr, token })
}

/// Checks the data folder, the origin's folder, the token, and the files of the Raft log.
#[track_caller]
fn assert_private(data: &Path) {
    let (origin, mut logs) = (data.join("origin-0"), 0);
    walk(data, &mut |path, found| {
        let is_of_log = path.parent() == Some(&origin) && found.is_file();
        logs += usize::from(path.extension() == Some("log".as_ref()));
        if is_of_log || [data, &origin, &data.join("admin.token")].contains(&path) {
            assert_eq!(found.mode() & 0o077, 0, "{}", path.display());
        }
    });
    assert!(logs > 0);
}

#[test]
fn an_upgrade_makes_the_folder_private_and_an_open_srt_listener_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let config = format!("{}hosts = ['*']", with_ffmpeg());
    fs::write(folder.join("selvage.toml"), config).unwrap();
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases/0.3.0/selvage-data");
    let old = folder.join("old");
    copy(&released, &old).unwrap();
    // With the umask 0, that release has made only the token private.
    walk(&old, &mut |path, found| {
        let mode = match found.is_dir() {
            true => 0o777,
            false if path.ends_with("admin.token") => 0o600,
            false => 0o666,
        };
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    });

    let (mut server, api) = serve(&Launch::default(), folder, "old");
    let url = format!(
        "srt://{}?mode=listener&password={}",
        ports::free(1)[0],
        canary("srt")
    );
    let rule = json!({"kind": "pull", "name": "stage", "streams": "live/stage", "url": url});
    until_ok(SOON, || match api.ask(&format!("POST /jobs {rule}")) {
        (400.., why) if why.to_string().contains("did you mean `passphrase`?") => Ok(()),
        (status, answer) => Err(format!("{status} {answer}")),
    });
    server.kill();
    assert!(!server.stderr().contains("cnry"), "{}", server.stderr());
    assert_private(&folder.join("old"));

    let (mut server, _) = serve(&Launch::default(), folder, "new");
    server.kill();
    assert_private(&folder.join("new"));
}
