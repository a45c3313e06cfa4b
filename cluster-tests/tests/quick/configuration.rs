//! Where settings come from, and how a node refuses a configuration.

use std::io::Write as _;
use std::net::TcpListener;

use selvage_cluster_tests::lab::browser::Libraries;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Finished, Process, SOON, ports};

/// The exit code for a refused configuration (`EX_USAGE` of sysexits).
const REFUSED: Option<i32> = Some(64);

/// A process that should end by itself.
struct Run {
    args: Vec<String>,
    environment: Vec<(&'static str, &'static str)>,
    file: Option<tempfile::NamedTempFile>,
    /// An origin's data folder.
    _folder: Option<tempfile::TempDir>,
}

impl Run {
    fn of(role: &str) -> Self {
        let mut args = vec![role.to_owned()];
        if role == "edge" {
            let nobody = ports::free(1)[0].to_string();
            args.extend(["--origins", &nobody, "--rtmp", &ports::any()].map(str::to_owned));
        }
        args.extend(["--http", &ports::any()].map(str::to_owned));
        let folder = (role == "origin").then(|| tempfile::tempdir().unwrap());
        if let Some(folder) = &folder {
            args.extend(["--data".to_owned(), folder.path().display().to_string()]);
        }
        Self {
            args,
            environment: Vec::new(),
            file: None,
            _folder: folder,
        }
    }

    fn with(mut self, args: &[&str]) -> Self {
        self.args.extend(args.iter().map(|arg| (*arg).to_owned()));
        self
    }

    fn variable(mut self, name: &'static str, value: &'static str) -> Self {
        self.environment.push((name, value));
        self
    }

    fn file(mut self, text: &str) -> Self {
        let mut file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        self.args
            .extend(["--config".to_owned(), file.path().display().to_string()]);
        self.file = Some(file);
        self
    }

    fn start(&self) -> Process {
        let mut command = selvage();
        command
            .args(&self.args)
            .envs(self.environment.iter().copied());
        Process::spawn("selvage", &command)
    }

    /// Checks that the configuration is refused, with an error that contains all of these
    /// words.
    #[track_caller]
    fn is_refused_naming(&self, words: &[&str]) {
        let Finished { status, stderr, .. } = self.start().wait(SOON);
        assert_eq!(status.code(), REFUSED, "{stderr}");
        for word in words {
            assert!(stderr.contains(word), "{word:?} is not named in: {stderr}");
        }
    }
}

#[test]
fn an_unknown_key_is_refused_with_the_key_that_may_be_meant() {
    let file = "[play]\ncoalesc = '20ms'\n";
    Run::of("edge")
        .file(file)
        .is_refused_naming(&["play.coalesc", "coalesce"]);
    Run::of("origin")
        .file("lisen = '127.0.0.1:0'\n")
        .is_refused_naming(&["lisen", "listen"]);
}

#[test]
fn a_bad_value_is_refused_with_its_key_and_the_expected_form() {
    let file = "[play]\nchunk_size = 7\n";
    Run::of("edge")
        .file(file)
        .is_refused_naming(&["play.chunk_size", "7", "128"]);
    let file = "[play]\ncoalesce = 'soon'\n";
    Run::of("edge")
        .file(file)
        .is_refused_naming(&["play.coalesce", "soon", "ms"]);
    let run = Run::of("origin").with(&["--listen", "nowhere"]);
    run.is_refused_naming(&["listen", "nowhere"]);
    let run = Run::of("edge").with(&["--rtmps", &ports::any()]);
    run.is_refused_naming(&["tls"]);
}

#[test]
fn the_environment_is_refused_like_a_file() {
    let run = Run::of("edge").variable("SELVAGE_PLAY__COALESCE", "soon");
    run.is_refused_naming(&["SELVAGE_PLAY__COALESCE", "soon"]);
    let run = Run::of("edge").variable("SELVAGE_PLAY__COALESC", "20ms");
    run.is_refused_naming(&["SELVAGE_PLAY__COALESC", "coalesce"]);
}

#[test]
fn an_unknown_flag_and_an_unknown_command_are_refused() {
    Run::of("edge")
        .with(&["--rtnp", &ports::any()])
        .is_refused_naming(&["--rtnp"]);
    let finished = Process::selvage("selvage", ["sever"]).wait(SOON);
    assert_eq!(finished.status.code(), Some(2));
    assert!(finished.stderr.contains("sever"), "{}", finished.stderr);
}

#[test]
fn an_edge_without_origins_is_refused() {
    let finished = Process::selvage("selvage", ["edge", "--rtmp", &ports::any()]).wait(SOON);
    assert_eq!(finished.status.code(), REFUSED, "{}", finished.stderr);
    assert!(finished.stderr.contains("origins"), "{}", finished.stderr);
}

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let file = "id = 'from-file'\n";
    Run::of("origin")
        .with(&["--listen", &ports::any()])
        .file(file)
        .start()
        .listening("from-file", "grpc");
    let run = || {
        Run::of("origin")
            .with(&["--listen", &ports::any()])
            .file(file)
            .variable("SELVAGE_ID", "from-environment")
    };
    run().start().listening("from-environment", "grpc");
    run()
        .with(&["--id", "from-flag"])
        .start()
        .listening("from-flag", "grpc");
}

#[test]
fn an_address_in_use_is_reported_and_ends_the_start() {
    let taken = TcpListener::bind(ports::any()).unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let finished = Run::of("origin")
        .with(&["--listen", &addr])
        .start()
        .wait(SOON);
    assert_eq!(finished.status.code(), Some(1), "{}", finished.stderr);
    assert!(finished.stderr.contains(&addr), "{}", finished.stderr);
}

#[test]
fn a_folder_without_the_libraries_is_refused_with_the_missing_file() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let args = "dev --rtmp-port 0 --rtmps-port 0 --http-port 0 --admin-port 0 --player-libraries";
    let ended = Process::selvage("dev", args.split(' ').chain([folder])).wait(SOON);
    assert!(!ended.status.success());
    let missing = format!("{folder}/hls.js/dist/hls.min.js");
    for part in ["http.player_libraries", &missing] {
        assert!(ended.stderr.contains(part), "{}", ended.stderr);
    }
}

#[test]
fn a_mistake_in_the_own_words_is_refused_at_the_start() {
    let words = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&words, r#"{"sv": {"soundon": "Slå på ljudet"}}"#).unwrap();
    let config = Libraries::Absent.config(&format!("http.words = {:?}", words.path()));
    let args = "dev --rtmp-port 0 --rtmps-port 0 --http-port 0 --admin-port 0 --edge-config";
    let args = args.split(' ').chain(config.to_str());
    let ended = Process::selvage("dev", args).wait(SOON);
    assert!(!ended.status.success());
    for part in ["http.words", "no word \"soundon\"", "soundOn"] {
        assert!(ended.stderr.contains(part), "{}", ended.stderr);
    }
}
