//! `selvage serve --domain`. Every command names a certificate authority on the loopback.

mod orders;

use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::lab::pebble::Pebble;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Finished, Process, SOON, Server, ports};

pub(crate) const DOMAIN: &str = "tv.example.com";

const NINETY_DAYS: u64 = 90 * 24 * 3_600;

/// A client that trusts only Pebble's root, and finds the domain at `https`. `words` end with a path.
pub(crate) fn curl(pebble: &Pebble, https: SocketAddr, words: &[&str]) -> Finished {
    let (path, options) = words.split_last().unwrap();
    let mut curl = program("curl", "curl");
    curl.args(["-sS", "--fail", "--noproxy", "*", "--cacert"])
        .arg(&pebble.root);
    curl.arg("--connect-to").arg(format!("::{https}"));
    curl.args(options).arg(format!("https://{DOMAIN}{path}"));
    Process::spawn("curl", &curl).wait(SOON)
}

fn run(folder: &Path, words: &str) -> Finished {
    let mut command = selvage();
    let nowhere = format!("https://{}/dir", ports::free(1)[0]);
    command.args(words.split(' ')).current_dir(folder);
    Process::spawn(words, command.env("SELVAGE_ACME__DIRECTORY", nowhere)).wait(SOON)
}

#[test]
fn settings_that_would_expose_the_token_or_cannot_work_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::write(folder.join("short"), "guessable").unwrap();
    let serve = "serve --domain tv.example.com";
    for (command, text, code, said) in [
        (serve, "admin.require_tls = false", 64, "remove that key"),
        (serve, "admin.token_file = './short'", 64, "guessed"),
        (
            serve,
            "admin = { token_file = './short', public = false }",
            0,
            "is valid",
        ),
        (serve, "tls.self_signed = true", 64, "none beside tls.cert"),
        (
            serve,
            "http.public_url = 'http://tv.example.com'",
            64,
            "begins with https://",
        ),
        (serve, "acme.ca = './none'", 64, "acme.ca"),
        (
            serve,
            "acme.listen = '0.0.0.0:1935'",
            64,
            "both have port 1935",
        ),
        (
            &format!("{serve} --acme-directory http://127.0.0.1:1/"),
            "",
            64,
            "begins with https://",
        ),
        (
            "serve --domain https://tv.example.com",
            "",
            64,
            "one DNS name",
        ),
        ("serve", "", 0, "acme has no effect without domain"),
        (
            "edge --origins a:1",
            "domain = 'tv.example.com'",
            64,
            "only `selvage serve`",
        ),
    ] {
        std::fs::write(folder.join("file"), text).unwrap();
        let done = run(folder, &format!("{command} --config file --check"));
        assert!(
            done.status.code() == Some(code) && done.stderr.contains(said),
            "{command}, {text}: {}",
            done.stderr
        );
    }
    assert!(!run(folder, "init --domain *.example.com").status.success());
    run(folder, "init --domain TV.example.com").well("init");
    let checked = run(folder, "serve --check").well("--check").stdout;
    for line in [
        "domain = \"tv.example.com\"",
        "admin.public = true",
        ":443\"",
        ":80\"",
    ] {
        assert!(checked.contains(line), "{line}: {checked}");
    }
    assert!(!folder.join("selvage-data").exists());
}

#[test]
fn a_port_that_another_program_has_ends_the_start_with_advice() {
    let folder = tempfile::tempdir().unwrap();
    let other = std::net::TcpListener::bind(ports::any()).unwrap();
    let (taken, any) = (other.local_addr().unwrap().to_string(), ports::any());
    for (plain, tls) in [(&taken, &any), (&any, &taken)] {
        let ports =
            format!("--rtmp {any} --http {any} --admin {any} --acme-listen {plain} --rtmps {tls}");
        let done = run(folder.path(), &format!("serve --domain {DOMAIN} {ports}"));
        assert!(
            done.status.code() == Some(1) && done.stderr.contains("Another program has port"),
            "{}",
            done.stderr
        );
    }
}

mod needs_system {
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::PathBuf;

    use selvage_cluster_tests::fixture::Fixture;
    use selvage_cluster_tests::lab::api::len;
    use selvage_cluster_tests::lab::http::Request;
    use selvage_cluster_tests::lab::peer::Ffmpeg;
    use selvage_cluster_tests::lab::{PLAYER, until, until_costly};

    use super::*;

    /// The folder with the account and the certificate.
    fn store(folder: &Path) -> PathBuf {
        let mut all = std::fs::read_dir(folder.join("selvage-data/acme")).unwrap();
        all.next().unwrap().unwrap().path()
    }

    #[test]
    fn one_command_serves_a_public_site_whose_certificate_and_account_survive_a_crash() {
        let (pebble, folder) = (Pebble::start(NINETY_DAYS), tempfile::tempdir().unwrap());
        let start = || {
            let mut server = Server::in_folder(folder.path())
                .flags(&pebble.flags(DOMAIN))
                .start();
            let https = server.process.listening("edge-0", "rtmps");
            assert!(server.process.stderr().contains("Selvage is ready."));
            curl(&pebble, https, &["/selvage/admin/"]).well("the console");
            (server, https)
        };
        let (mut server, https) = start();
        let site = format!("{DOMAIN}:{}", https.port());
        for (label, url) in [
            ("OBS server", format!("rtmps://{site}/live")),
            ("Watch", format!("https://{site}/live/main")),
            ("Console", format!("https://{site}/selvage/admin/")),
        ] {
            assert_eq!(server.printed(label), Some(url));
        }

        let bearer = format!("Authorization: Bearer {}", server.api.token);
        let nodes = "/selvage/admin/api/v1/nodes";
        let listed = curl(&pebble, https, &["-H", &bearer, nodes]).well("the API");
        assert!(listed.stdout.contains(&format!("\"https://{site}\"")));
        assert!(curl(&pebble, https, &[nodes]).stderr.contains("401"));
        let headers = [&bearer, "Host: other.test", "X-Forwarded-Proto: https"];
        let plain = |addr, path: &str| {
            Request::new("GET", path)
                .headers(&headers)
                .send(addr)
                .unwrap()
        };
        assert_eq!(plain(server.rtmp, nodes).status, 403);
        for path in [nodes, "/live/main?key=a%20b", "//other.test/"] {
            let moved = plain(pebble.challenges, path);
            let target = format!("https://{site}{path}");
            assert_eq!(
                (moved.status, moved.header("location")),
                (308, Some(&*target))
            );
        }
        assert_eq!(
            plain(pebble.challenges, "/.well-known/acme-challenge/a").status,
            404
        );

        let store = store(folder.path());
        let (account, certificate) = (
            store.join("account.key"),
            store.join(format!("{DOMAIN}.pem")),
        );
        for (path, mode) in [(&store, 0o700), (&account, 0o600), (&certificate, 0o600)] {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, mode);
        }
        assert!(!server.process.stderr().contains("PRIVATE KEY"));
        assert_eq!(server.api.must("GET /channels/main")["key_name"], "studio");
        server.api.must(r#"POST /channels {"name": "choir"}"#);
        server.api.must("DELETE /channels/main");
        server.process.kill();
        let (mut server, _) = start();
        assert!(server.printed("Watch").unwrap().ends_with("/live/choir"));
        assert!(!server.process.stderr().contains("/live/main"));
        assert!(!server.process.stderr().contains("ordering"));
        assert_eq!(len(&server.api.must("GET /problems")["problems"]), 0);

        server.process.kill();
        std::fs::write(&certificate, "half a file").unwrap();
        start();
        until("Pebble has logged the second order", SOON, || {
            pebble.issued() == 2
        });
        assert_eq!(pebble.accounts(), 1);
    }

    #[test]
    fn a_renewal_drops_no_connection() {
        let (pebble, folder) = (Pebble::start(9), tempfile::tempdir().unwrap());
        let mut server = Server::in_folder(folder.path())
            .flags(&pebble.flags(DOMAIN))
            .start();
        let https = server.process.listening("edge-0", "rtmps");
        let key = server.printed("Stream key").unwrap();
        let ffmpeg = |words: String| {
            let mut command = Ffmpeg::Legacy.command();
            Process::spawn("ffmpeg", command.arg("-nostdin").args(words.split(' ')))
        };
        let file = Fixture::H264.path();
        let publish = format!("-re -stream_loop -1 -i {} -c copy -f flv", file.display());
        let mut encoder = ffmpeg(format!("{publish} rtmps://{https}/live/{key}"));
        server.api.until("/streams/live/main", |_| true);
        let mut viewers = [
            format!("rtmps://{https}/live/main"),
            format!("https://{https}/live/main.flv"),
        ]
        .map(|url| ffmpeg(format!("-i {url} -c copy -flush_packets 1 -f framecrc -")));
        server
            .api
            .until("/streams/live/main", |it| it["viewers"] == 2);

        let served = || {
            let done = curl(
                &pebble,
                https,
                &["-o", "/dev/null", "-w", "%{certs}", "/selvage/admin/"],
            );
            done.status.success().then_some(done.stdout)
        };
        let first = until_costly("the certificate is valid", PLAYER, served);
        until_costly("new connections get another certificate", PLAYER, || {
            served().filter(|it| *it != first)
        });
        for viewer in &mut viewers {
            let frames = viewer.stdout().lines().count();
            until("the viewer gets more frames", PLAYER, || {
                viewer.stdout().lines().count() > frames + 50
            });
            assert_eq!(viewer.ended(), None);
        }
        assert_eq!((encoder.ended(), pebble.accounts()), (None, 1));
    }
}
