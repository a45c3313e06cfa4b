//! OBS Studio with a prepared profile, on a screen that only it uses. It needs no graphics card.

use std::net::SocketAddr;

use super::peer::program;
use super::process::Process;
use super::until::{SOON, until_some};

/// OBS, publishing a black picture. It is closed with this value.
#[derive(Debug)]
pub struct Obs {
    /// OBS itself.
    pub process: Process,
    _screen: Process,
    /// Its home folder, deleted after the processes have ended.
    _home: tempfile::TempDir,
}

/// A start as if it were not the first: otherwise an assistant opens.
const GLOBAL: &str = "[General]\nFirstRun=true\nLastVersion=486539266\nInfoIncrement=1000\n\
                      EnableAutoUpdates=false\n";

/// A small picture, and no attempts to connect again.
const PROFILE: &str = "[General]\nName=lab\n[Output]\nMode=Simple\nReconnect=false\n\
                       [SimpleOutput]\nVBitrate=300\nPreset=ultrafast\n\
                       [Video]\nBaseCX=320\nBaseCY=180\nOutputCX=320\nOutputCY=180\nFPSType=0\nFPSCommon=10\n";

impl Obs {
    /// Publishes at once, with what a person enters at *Settings, Stream*: the server is `rtmp://EDGE/APP`.
    ///
    /// # Panics
    /// It is missing or does not start.
    #[track_caller]
    pub fn publish(edge: SocketAddr, app: &str, key: &str, login: Option<(&str, &str)>) -> Self {
        Self::publish_to(&format!("rtmp://{edge}/{app}"), key, login)
    }

    /// As [`Self::publish`], with any server. For SRT, the key is the stream ID, and the password is the passphrase.
    ///
    /// # Panics
    /// It is missing or does not start.
    #[track_caller]
    pub fn publish_to(server: &str, key: &str, login: Option<(&str, &str)>) -> Self {
        let home = tempfile::tempdir().expect("a temporary folder");
        let (user, password) = login.unwrap_or_default();
        let service = serde_json::json!({
            "type": "rtmp_custom",
            "settings": {
                "server": server,
                "key": key,
                "use_auth": login.is_some(),
                "username": user,
                "password": password,
            },
        });
        let folder = home.path().join("obs-studio");
        for (file, text) in [
            ("global.ini", GLOBAL),
            ("basic/profiles/lab/basic.ini", PROFILE),
            ("basic/profiles/lab/service.json", &service.to_string()),
            ("basic/scenes/lab.json", "{\"name\":\"lab\"}"),
        ] {
            let file = folder.join(file);
            let parent = file.parent().expect("a file lies in a folder");
            std::fs::create_dir_all(parent).expect("the temporary folder takes folders");
            std::fs::write(file, text).expect("the temporary folder takes files");
        }

        let mut command = program("Xvfb", "xvfb");
        command.args(["-displayfd", "1", "-screen", "0", "1024x768x24"]);
        command.args(["-nolisten", "tcp"]);
        let screen = Process::spawn("Xvfb", &command);
        let number = until_some("Xvfb has a screen", SOON, || {
            let said = screen.stdout();
            said.strip_suffix('\n').map(str::to_owned)
        });
        let mut command = program("obs", "obs-studio");
        command
            .args(["--multi", "--startstreaming"])
            .args(["--profile", "lab", "--collection", "lab"])
            .env("HOME", home.path())
            .env("XDG_CONFIG_HOME", home.path())
            .env("XDG_RUNTIME_DIR", home.path())
            .env("LIBGL_ALWAYS_SOFTWARE", "1")
            .env("QT_QPA_PLATFORM", "xcb")
            .env("DISPLAY", format!(":{number}"));
        Self {
            process: Process::spawn("OBS", &command),
            _screen: screen,
            _home: home,
        }
    }

    /// What it logs.
    pub fn log(&self) -> String {
        self.process.stdout() + &self.process.stderr()
    }
}
