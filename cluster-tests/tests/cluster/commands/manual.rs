//! The commands of the README and the manual, as written: on a host of its own, where the
//! documented ports are free.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use netlab::{Host, Netlab};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::field::network;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Finished, PLAYER, Process, SOON, until, until_costly};
use tempfile::TempDir;

/// A terminal of a reader, in a folder that contains FILE.flv.
pub(super) struct Reader {
    pub host: Host,
    pub folder: TempDir,
    pub page: String,
    lab: Arc<Netlab>,
}

impl Reader {
    pub(super) fn of(page: &str) -> Self {
        Self::on(Arc::new(network(0)), "reader", read(page))
    }

    /// A terminal on another machine of the same network.
    pub(super) fn beside(&self, name: &str) -> Self {
        Self::on(self.lab.clone(), name, self.page.clone())
    }

    fn on(lab: Arc<Netlab>, name: &str, page: String) -> Self {
        let host = lab.host(name).unwrap();
        let folder = tempfile::tempdir().unwrap();
        for name in ["FILE.flv", "film.flv"] {
            std::os::unix::fs::symlink(Fixture::H264.path(), folder.path().join(name)).unwrap();
        }
        Self {
            host,
            folder,
            page,
            lab,
        }
    }

    /// The only command of the page that begins with these words.
    #[track_caller]
    pub(super) fn find(&self, words: &str) -> &str {
        let lines = self.page.lines().map(str::trim);
        let found: Vec<_> = lines.filter(|line| line.starts_with(words)).collect();
        let [line] = found[..] else {
            panic!("'{words}' begins {} lines", found.len());
        };
        line
    }

    /// Starts a command line, in which the test can type.
    #[track_caller]
    pub(super) fn start_line(&self, line: &str) -> Process {
        let selvage = selvage();
        let programs = Path::new(selvage.get_program()).parent().unwrap();
        // The lines name the peer programs without their folders.
        let (ffmpeg, ffplay) = (program("ffmpeg", "ffmpeg"), program("ffplay", "ffmpeg"));
        let folders =
            [&ffmpeg, &ffplay].map(|peer| Path::new(peer.get_program()).parent().unwrap());
        let system = std::env::var_os("PATH").unwrap();
        let path = [programs].into_iter().chain(folders).map(Path::to_owned);
        let path = std::env::join_paths(path.chain(std::env::split_paths(&system))).unwrap();
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!("exec {line}")])
            .current_dir(self.folder.path())
            .env("PATH", path)
            // Players run without a screen.
            .envs([("SDL_VIDEODRIVER", "dummy"), ("SDL_AUDIODRIVER", "dummy")]);
        // Variables of the test run are no configuration.
        for (name, _) in selvage.get_envs() {
            shell.env_remove(name);
        }
        Process::converse(line, &self.host.place(&shell))
    }

    /// Starts the command that begins with these words.
    #[track_caller]
    pub(super) fn start(&self, words: &str) -> Process {
        self.start_line(self.find(words))
    }

    /// Runs the command that begins with these words to its end.
    #[track_caller]
    pub(super) fn run(&self, words: &str) -> Finished {
        self.start(words).wait(PLAYER).well(words)
    }

    /// `selvage dev` with two edges at the default ports.
    #[track_caller]
    fn start_dev(&self) -> Process {
        let mut dev = self.start_line("selvage dev --edges 2");
        dev.listening("edge-1", "rtmp");
        dev
    }
}

fn read(page: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    std::fs::read_to_string(root.join(page)).unwrap()
}

pub(super) fn until_said(process: &Process, word: &str) {
    until(word, PLAYER, || {
        process.stdout().contains(word) || process.stderr().contains(word)
    });
}

mod needs_system {
    use super::*;

    #[test]
    fn the_page_on_concepts_publishes_at_one_edge_and_plays_at_another() {
        let reader = Reader::of("docs/concepts.md");
        let mut dev = reader.start("selvage dev");
        dev.listening("edge-1", "rtmp");

        // The file is published only once, so the player starts first.
        let ffplay = reader.start("ffplay");
        until_said(&ffplay, "ffplay version");
        let ffmpeg = reader.start("ffmpeg -re");
        until_said(&ffplay, "Video: h264");
        drop((ffplay, ffmpeg));

        let copy = reader.folder.path().join("copy.flv");
        let player = reader.start("selvage play");
        reader.run("selvage publish");
        player.wait(PLAYER).well("selvage play");
        assert!(copy.metadata().unwrap().len() > 100_000);
    }

    #[test]
    fn the_page_on_watching_plays_and_records() {
        let mut reader = Reader::of("docs/watching.md");
        reader.page += &read("docs/encoders.md");
        let _dev = reader.start_dev();
        let at = |words: &str| reader.find(words).replace("HOST", "127.0.0.1");

        // The line ends with a comment.
        let publisher = at("selvage publish film.flv").replacen("publish", "publish --loop", 1);
        let publisher = reader.start_line(&publisher);
        for player in ["ffplay rtmp:", "ffplay rtmpt:"] {
            let ffplay = reader.start_line(&at(player));
            until_said(&ffplay, "Video: h264");
        }
        let mut ffmpeg = reader.start_line(&at("ffmpeg -i"));
        let mut recorder = reader.start_line(&at("selvage play"));
        for file in ["out.mkv", "copy.flv"] {
            let file = reader.folder.path().join(file);
            until("a file of 100 kB", PLAYER, || {
                file.metadata().is_ok_and(|file| file.len() > 100_000)
            });
        }
        ffmpeg.terminate();
        recorder.terminate();
        recorder.wait(SOON).well("selvage play");
        drop(publisher);
    }

    #[test]
    fn the_page_on_clusters_starts_inspects_and_changes_one() {
        let reader = Reader::of("docs/clustering.md");
        let founders = reader.find("PEERS=").trim_start_matches("PEERS=");
        let start =
            |words: &str| reader.start_line(&reader.find(words).replace("$PEERS", founders));
        let mut nodes: Vec<_> = [0, 1, 2]
            .map(|number| {
                start(&format!(
                    "selvage origin --id origin-{number} --data data/{number} --peers"
                ))
            })
            .into();
        let mut edge = start("selvage edge");
        edge.listening("edge-0", "rtmp");

        let status = reader.find("selvage cluster status");
        let members = |wanted: usize| {
            until_costly(&format!("{wanted} voters"), SOON, || {
                let status = reader.start_line(status).wait(SOON).stdout;
                let voters = status.matches("role=voter").count();
                (voters + status.matches("role=leader").count() == wanted).then_some(())
            });
        };
        members(3);
        reader.run("selvage key new");
        nodes.push(start("selvage origin --id origin-3"));
        members(4);
        reader.run("selvage cluster transfer");
        reader.run("selvage cluster remove");
        members(3);
    }

    #[test]
    fn the_page_on_shared_objects_writes_reads_and_sends() {
        let reader = Reader::of("docs/shared-objects.md");
        let _dev = reader.start_dev();
        reader.run("selvage so set   rtmp");
        assert!(reader.run("selvage so get   rtmp").stdout.contains("amy"));
        let watcher = reader.start("selvage so watch");
        until_said(&watcher, "amy");
        reader.run("selvage so send");
        until_said(&watcher, "everybody");
        let trace = reader.start("selvage so trace");
        until_said(&trace, "success");
    }

    #[test]
    fn the_page_on_rtmfp_connects_two_people() {
        let reader = Reader::of("docs/rtmfp.md");
        let _dev = reader.start_dev();
        let first = reader.find("selvage peer chat rtmfp://127.0.0.1:1935/chat  ");
        let first = reader.start_line(first);
        until_said(&first, "id ");
        let id = first.stdout().split_whitespace().nth(1).unwrap().to_owned();
        let second = reader.find("selvage peer chat rtmfp://127.0.0.1:1935/chat --connect");
        let second = second.replace("ID", &id).replace(['[', ']'], "");
        let mut second = reader.start_line(&second);
        until_said(&second, &format!("joined {id}"));
        until_said(&first, "joined ");
        second.say("hello");
        until_said(&first, "amy: hello");
    }

    #[test]
    fn the_pages_for_operators_inspect_and_drain_an_edge() {
        let mut reader = Reader::of("docs/monitoring.md");
        // Nothing has to listen there for the edge to trace.
        let collector = "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317";
        let mut dev = reader.start_line(&format!("env {collector} selvage dev"));
        dev.listening("edge-0", "rtmp");
        let publisher = "selvage publish --loop FILE.flv rtmp://127.0.0.1:1935/live/a";
        let publisher = reader.start_line(publisher);
        until_said(&publisher, "publishing live/a");
        reader.run("selvage probe ready");
        let status = reader.run("selvage status").stdout;
        assert!(status.lines().any(|line| line == "published=1"), "{status}");
        reader.run("selvage trace live/a");
        reader.page = read("docs/clustering.md");
        reader.run("selvage drain");
    }

    #[test]
    fn the_page_on_access_issues_and_revokes_keys() {
        let reader = Reader::of("docs/access.md");
        let _dev = reader.start_dev();
        let key = reader.run("selvage key new amy").stdout;
        reader.run("selvage key new office");
        reader.run("selvage key new club");
        let publisher = format!(
            "selvage publish --loop FILE.flv rtmp://127.0.0.1:1935/live/{}",
            key.trim()
        );
        let mut publisher = reader.start_line(&publisher);
        let viewer = reader.start_line("ffplay rtmp://127.0.0.1:1936/live/amy");
        until_said(&viewer, "Video: h264");
        let listed = reader.run("selvage key list").stdout;
        assert!(listed.contains("live/amy"), "{listed}");
        reader.run("selvage key rotate amy");
        reader.run("selvage key revoke office");
        reader.run("selvage kick amy");
        until("amy is disconnected", SOON, || publisher.ended().is_some());
    }
}
