//! The data folder, as release 0.3.0 has left it.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::{SOON, Server, ports, until_ok};
use serde_json::json;

use super::canaries::{canary, walk};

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

    let serve = |data| Server::in_folder(folder).data(data).start_after("umask 0");
    let Server {
        mut process, api, ..
    } = serve("old");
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
    process.kill();
    assert!(!process.stderr().contains("cnry"), "{}", process.stderr());
    assert_private(&folder.join("old"));

    serve("new").process.kill();
    assert_private(&folder.join("new"));
}
