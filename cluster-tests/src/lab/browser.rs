//! Browsers without a window. [`browse`] starts Chromium with a script, [`Browser`] uses it to show a page that the test
//! serves, and [`Firefox`] is the second engine.
//!
//! A page that the test serves reports by fetching `/report?TEXT`; [`Browser::reports`] has the texts in order.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use super::peer::program;
use super::process::Process;
use super::until::{PLAYER, until, until_some};
use crate::target::target_dir;

/// Whether an edge has hls.js and mpegts.js for its player page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Libraries {
    /// As in the Debian package and the image.
    Installed,
    /// As after `cargo install`.
    Absent,
}

impl Libraries {
    /// The value of `http.player_libraries`.
    #[must_use]
    pub fn setting(self) -> PathBuf {
        match self {
            Self::Installed => target_dir().join("player-libraries/web"),
            Self::Absent => "none".into(),
        }
    }

    /// The configuration file of an edge, with `more` as further lines.
    ///
    /// # Panics
    /// The file cannot be written.
    #[must_use]
    pub fn config(self, more: &str) -> tempfile::TempPath {
        let file = tempfile::Builder::new().suffix(".toml").tempfile();
        let path = file.expect("a temporary file").into_temp_path();
        let folder = self.setting();
        let text = format!("http.player_libraries = '{}'\n{more}", folder.display());
        std::fs::write(&path, text).expect("room for the configuration");
        path
    }
}

/// A browser with one page. It is closed with this value.
#[derive(Debug)]
pub struct Browser {
    /// The script that keeps the page open.
    pub process: Process,
    reports: Arc<Mutex<Vec<String>>>,
}

impl Browser {
    /// Opens a page. Scripts can be loaded from `/modules/…`: the packages of npm that
    /// `cluster-tests/peers/install` installs.
    ///
    /// # Panics
    /// When Chromium is missing or does not start.
    #[track_caller]
    pub fn open(page: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addr = listener.local_addr().expect("a bound listener");
        let reports = Arc::new(Mutex::new(Vec::new()));
        let (page, kept) = (page.to_owned(), Arc::clone(&reports));
        // The thread ends with the test's process.
        std::thread::spawn(move || {
            for socket in listener.incoming().map_while(Result::ok) {
                let (page, kept) = (page.clone(), Arc::clone(&kept));
                std::thread::spawn(move || serve(&socket, &page, &kept));
            }
        });
        let script = format!(
            r#"await (await browser.newPage()).goto("http://{addr}/", {{ waitUntil: "commit" }}); await told();"#
        );
        Self {
            process: browse(&script),
            reports,
        }
    }

    /// What the page has reported so far.
    pub fn reports(&self) -> Vec<String> {
        self.reports.lock().clone()
    }
}

/// Firefox, which a client drives by WebDriver BiDi. Firefox is closed with this value.
#[derive(Debug)]
pub struct Firefox {
    /// The URL of the WebSocket for BiDi.
    pub endpoint: String,
    _process: Process,
    _profile: tempfile::TempDir,
}

impl Firefox {
    /// Starts Firefox with an empty profile that resolves no host names.
    #[track_caller]
    pub fn start() -> Self {
        let profile = tempfile::tempdir().expect("a folder for the profile");
        let no_other_hosts = r#"user_pref("network.dns.disabled", true);"#;
        std::fs::write(profile.path().join("user.js"), no_other_hosts).expect("room for a file");
        let mut firefox = program("firefox-esr", "firefox-esr");
        firefox.env("HOME", profile.path());
        firefox.args(["--headless", "--remote-debugging-port", "0", "--profile"]);
        let process = Process::spawn("firefox", firefox.arg(profile.path()));
        let endpoint = until_some("Firefox listens", PLAYER * 2, || {
            let said = process.stderr();
            let (_, rest) = said.split_once("BiDi listening on ")?;
            Some(rest.split_once('\n')?.0.to_owned())
        });
        Self {
            endpoint,
            _process: process,
            _profile: profile,
        }
    }
}

/// Runs a script of Playwright, which has a `browser` with a camera, and prints what the test reads. `sees(page, text)`
/// waits for a text, and `told()` for the next line that the test [says](Process::say). The host `site.test`
/// is 127.0.0.1, and `tv.example.com` is this test's [address](super::ports::host).
/// `showStatistics(page)` opens the statistics of the viewers' page, with its menu of protocols.
///
/// The browser is Chromium's headless shell, which opens a page in a fifth of the CPU time. A busy machine may still need a
/// minute for that, so start it before anything that expires.
#[must_use]
pub fn browse(script: &str) -> Process {
    let shell = program("chromium-headless-shell", "chromium-headless-shell");
    let mut node = playwright(script);
    Process::converse("playwright", node.env("CHROMIUM", shell.get_program()))
}

/// The command of [`browse`], with the full browser.
#[must_use]
pub fn playwright(script: &str) -> std::process::Command {
    let host = super::ports::host();
    let script = format!(
        r#"const {{ chromium }} = require("playwright-core");
        const sees = (page, text) => page.getByText(text).first().waitFor().catch(async (error) => {{
            throw new Error(`${{error.message}}\nThe page: ${{await page.locator("body").innerText()}}`);
        }});
        const showStatistics = async (page) => {{
            await page.getByLabel("Settings").click();
            await page.getByLabel("Statistics").check();
        }};
        const lines = require("readline").createInterface({{ input: process.stdin }})[Symbol.asyncIterator]();
        const told = async () => (await lines.next()).value;
        (async () => {{
            const browser = await chromium.launch({{ executablePath: process.env.CHROMIUM,
                args: ["--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu", "--host-resolver-rules=MAP site.test 127.0.0.1, MAP tv.example.com {host}, MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE 198.18.*",
                    "--autoplay-policy=no-user-gesture-required", "--use-fake-device-for-media-stream", "--use-fake-ui-for-media-stream"] }});
            // Playwright waits 30 s by default, which a busy machine can exceed.
            for (const method of ["newContext", "newPage"]) {{
                const create = browser[method].bind(browser);
                browser[method] = async (options) => {{
                    const made = await create(options);
                    made.setDefaultTimeout(80000);
                    return made;
                }};
            }}
            {script}
            await browser.close();
            process.stdin.destroy();
        }})().catch((error) => {{ console.error(error); process.exit(1); }});"#
    );
    let mut node = program("node", "nodejs");
    node.env("NODE_PATH", target_dir().join("peers/node/node_modules"));
    node.env("CHROMIUM", program("chromium", "chromium").get_program());
    node.arg("--eval").arg(script);
    node
}

/// Waits until a script of [`browse`] has printed this text.
///
/// # Panics
/// The script ends without it, or takes too long.
#[track_caller]
pub fn until_said(script: &mut Process, text: &str) {
    until(&format!("the page says {text}"), PLAYER * 2, || {
        let has_ended = script.ended().is_some();
        let is_said = script.stdout().contains(text);
        assert!(is_said || !has_ended, "{}", script.stderr());
        is_said
    });
}

/// Answers one request.
fn serve(mut socket: &TcpStream, page: &str, reports: &Mutex<Vec<String>>) {
    let mut lines = BufReader::new(socket).lines().map_while(Result::ok);
    let Some(request) = lines.next() else { return };
    let headers = lines.take_while(|line| !line.is_empty());
    headers.for_each(drop);
    let path = request.split(' ').nth(1).unwrap_or_default();
    let (kind, body) = if let Some(text) = path.strip_prefix("/report?") {
        let mut reports = reports.lock();
        reports.push(text.to_owned());
        ("text/plain", Some(Vec::new()))
    } else if let Some(module) = path.strip_prefix("/modules/") {
        let read = |folder| std::fs::read(target_dir().join(folder).join(module)).ok();
        let folders = ["player-libraries/node_modules", "peers/node/node_modules"];
        ("text/javascript", folders.into_iter().find_map(read))
    } else if path == "/" {
        ("text/html", Some(page.as_bytes().to_vec()))
    } else {
        ("text/plain", None)
    };
    let status = if body.is_some() {
        "200 OK"
    } else {
        "404 Not Found"
    };
    let body = body.unwrap_or_default();
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    // A page that was closed meanwhile does not read.
    let _closed = socket
        .write_all(head.as_bytes())
        .and_then(|()| socket.write_all(&body));
}
