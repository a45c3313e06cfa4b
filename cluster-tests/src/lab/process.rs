//! Processes under test: start, output, signals, exit.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process, setrlimit};

use super::until::{SOON, until, until_some};
use crate::target::profile_dir;

/// How long the pipes of an ended process may stay open: its own children can hold them.
const LAST_OUTPUT: Duration = Duration::from_secs(5);

/// A running process, with its output. It is killed when this value is dropped or the thread
/// that started it ends, so that it never outlives the test. If the test fails, the end of its
/// output is printed.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    input: Option<ChildStdin>,
    output: Arc<Output>,
    ended: Option<ExitStatus>,
    /// After its end: until when its last output is waited for.
    read_by: Option<Instant>,
    /// Whether it is ours, so that it must keep secrets.
    is_ours: bool,
}

/// Is part of the keys, passwords and tokens of all tests. No process of ours may print it, which is checked when it
/// ends.
pub const PLANTED: &str = "s3cret";

/// The variable with the seconds that a process adds to its wall clock.
const CLOCK_OFFSET: &str = "SELVAGETEST_CLOCK_OFFSET";

/// The output of a process so far.
#[derive(Debug, Default)]
struct Output {
    stdout: Mutex<String>,
    stderr: Mutex<String>,
}

/// The result of a process that has ended.
#[derive(Debug)]
pub struct Finished {
    /// Its exit status.
    pub status: ExitStatus,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
    /// Its run time.
    pub took: Duration,
}

impl Process {
    /// Starts a command. Messages of failed tests contain `name`.
    ///
    /// # Panics
    /// It cannot be started.
    #[track_caller]
    pub fn spawn(name: &str, command: &Command) -> Self {
        Self::spawn_with(name, command, Stdio::null())
    }

    /// Like [`Self::spawn`], with a standard input for [`Self::say`].
    ///
    /// # Panics
    /// It cannot be started.
    #[track_caller]
    pub fn converse(name: &str, command: &Command) -> Self {
        Self::spawn_with(name, command, Stdio::piped())
    }

    #[track_caller]
    fn spawn_with(name: &str, command: &Command, input: Stdio) -> Self {
        let mut child = die_with_this_thread(command)
            .envs(super::supplied::variables(command))
            .stdin(input)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{name} does not start ({command:?}): {error}"));
        let output = Arc::new(Output::default());
        let stdout = child.stdout.take().expect("stdout is piped");
        let stderr = child.stderr.take().expect("stderr is piped");
        let kept = Arc::clone(&output);
        std::thread::spawn(move || keep(stdout, &kept.stdout));
        let kept = Arc::clone(&output);
        std::thread::spawn(move || keep(stderr, &kept.stderr));
        Self {
            name: name.to_owned(),
            input: child.stdin.take(),
            child,
            output,
            ended: None,
            read_by: None,
            is_ours: [command.get_program()]
                .into_iter()
                .chain(command.get_args())
                .any(|word| Path::new(word).file_name() == Some(OsStr::new("selvage"))),
        }
    }

    /// Writes a line to its standard input, and ignores errors.
    pub fn say(&mut self, line: &str) {
        if let Some(input) = &mut self.input {
            let _not_heard = writeln!(input, "{line}");
        }
    }

    /// Closes its standard input.
    pub fn hang_up(&mut self) {
        self.input = None;
    }

    /// Starts the `selvage` command.
    ///
    /// # Panics
    /// It cannot be started.
    #[track_caller]
    pub fn selvage<S: AsRef<OsStr>>(name: &str, args: impl IntoIterator<Item = S>) -> Self {
        Self::spawn(name, selvage().args(args))
    }

    /// Returns the address on which a node listens, from a line `listening node=edge-0
    /// what=rtmp addr=127.0.0.1:1935` of its standard output.
    ///
    /// # Panics
    /// The process ends, or does not print such a line in time.
    #[track_caller]
    pub fn listening(&mut self, node: &str, what: &str) -> SocketAddr {
        let wanted = format!("{} says where {what} of {node} listens", self.name);
        until_some(&wanted, SOON, || {
            let found = find_listener(&self.stdout(), node, what);
            if found.is_none()
                && let Some(status) = self.ended()
            {
                panic!(
                    "{} ended ({status}) before it listened:\n{}",
                    self.name,
                    self.tail()
                );
            }
            found
        })
    }

    /// Like [`Self::listening`], for a process that has already started.
    #[track_caller]
    pub fn listener(&self, node: &str, what: &str) -> SocketAddr {
        let wanted = format!("{} says where {what} of {node} listens", self.name);
        until_some(&wanted, SOON, || {
            find_listener(&self.output().stdout.lock(), node, what)
        })
    }

    /// Waits until `selvage play` reports that it waits for a publisher, so that it misses no frame.
    ///
    /// # Panics
    /// It does not in time.
    #[track_caller]
    pub fn until_waiting(&self) {
        until("the player waits for its stream", SOON, || {
            self.stderr().contains("waiting: ")
        });
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Makes every write of the process to a file fail, or lets them succeed again. It needs no root.
    ///
    /// # Panics
    /// The process has ended.
    #[track_caller]
    pub fn fail_writes(&self, fail: bool) {
        use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
        let maximum = getrlimit(Resource::Fsize).maximum;
        let current = if fail { Some(0) } else { maximum };
        let pid = Some(Pid::from_child(&self.child));
        prlimit(pid, Resource::Fsize, Rlimit { current, maximum }).expect("the process runs");
    }

    /// Once the process is known to have ended, this includes what was still in its pipes.
    fn output(&self) -> &Output {
        // The reading threads end with the output.
        while Arc::strong_count(&self.output) > 1
            && self.read_by.is_some_and(|end| Instant::now() < end)
        {
            std::thread::sleep(Duration::from_millis(1));
        }
        &self.output
    }

    /// Its standard output so far.
    pub fn stdout(&self) -> String {
        self.output().stdout.lock().clone()
    }

    /// Its standard error so far.
    pub fn stderr(&self) -> String {
        self.output().stderr.lock().clone()
    }

    /// Its exit status, if it has ended.
    ///
    /// # Panics
    /// The system does not return it.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        if self.ended.is_none() {
            self.ended = self.child.try_wait().expect("a child can be waited for");
            self.read_by = self.ended.map(|_| Instant::now() + LAST_OUTPUT);
        }
        self.ended
    }

    /// Sends a signal. Does nothing if the process has ended.
    pub fn signal(&mut self, signal: Signal) {
        if self.ended().is_none()
            && let Ok(id) = i32::try_from(self.child.id())
            && let Some(pid) = Pid::from_raw(id)
        {
            // The id of a child is not reused until it has been waited for.
            let _too_late = kill_process(pid, signal);
        }
    }

    /// Kills it with SIGKILL, and waits until it has ended.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let name = self.name.clone();
        until(&format!("{name} is gone"), SOON, || self.ended().is_some());
    }

    /// Sends SIGTERM, which requests a shutdown.
    pub fn terminate(&mut self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGSTOP, and waits until the process has stopped: its connections remain, but it does nothing.
    pub fn freeze(&mut self) {
        self.signal(Signal::STOP);
        until(&format!("{} has stopped", self.name), SOON, || {
            self.ended().is_some() || self.has_stopped_thread()
        });
    }

    /// The kernel delivers SIGSTOP to one thread, which then stops the others. They keep running while that thread waits for a core.
    fn has_stopped_thread(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.id()));
        threads.into_iter().flatten().flatten().any(|thread| {
            let status = std::fs::read_to_string(thread.path().join("status"));
            status.is_ok_and(|it| it.contains("State:\tT") || it.contains("State:\tt"))
        })
    }

    /// Sends SIGCONT.
    pub fn thaw(&mut self) {
        self.signal(Signal::CONT);
    }

    /// Waits until it ends.
    ///
    /// # Panics
    /// It does not within `patience`.
    #[track_caller]
    pub fn wait(mut self, patience: Duration) -> Finished {
        let started = Instant::now();
        let status = loop {
            if let Some(status) = self.ended() {
                break status;
            }
            if started.elapsed() > patience {
                panic!(
                    "{} still runs after {patience:?}:\n{}",
                    self.name,
                    self.tail()
                );
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        super::until::note_close_call(&self.name, started, patience);
        // The reading threads end with the output.
        until(
            &format!("the output of {} has been read", self.name),
            SOON,
            || Arc::strong_count(&self.output) == 1,
        );
        Finished {
            status,
            stdout: self.stdout(),
            stderr: self.stderr(),
            took: started.elapsed(),
        }
    }

    /// Its resident memory in bytes.
    ///
    /// # Panics
    /// The process has ended.
    #[track_caller]
    pub fn resident(&self) -> u64 {
        self.memory("VmRSS:")
    }

    /// Its resident memory without the pages of files, such as its code, in bytes.
    ///
    /// # Panics
    /// The process has ended.
    #[track_caller]
    pub fn anonymous(&self) -> u64 {
        self.memory("RssAnon:")
    }

    /// The most resident memory that it has had, in bytes.
    ///
    /// # Panics
    /// The process has ended.
    #[track_caller]
    pub fn peak_resident(&self) -> u64 {
        self.memory("VmHWM:")
    }

    #[track_caller]
    fn memory(&self, field: &str) -> u64 {
        let path = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(path).expect("the process lives");
        let line = status.lines().find(|line| line.starts_with(field));
        let kilobytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
        kilobytes.expect("the process lives and has memory") * 1024
    }

    /// The last lines of its output, for failure messages.
    pub fn tail(&self) -> String {
        let mut text = String::new();
        for (what, said) in [("stdout", self.stdout()), ("stderr", self.stderr())] {
            let lines: Vec<&str> = said.lines().collect();
            let from = lines.len().saturating_sub(60);
            if !lines.is_empty() {
                text.push_str(&format!("--- {what} of {} ---\n", self.name));
                text.push_str(&lines[from..].join("\n"));
                text.push('\n');
            }
        }
        text
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.ended().is_none() {
            let _already_gone = self.child.kill();
            self.ended = self.child.wait().ok();
        }
        if std::thread::panicking() {
            eprintln!("{} ({:?})\n{}", self.name, self.ended, self.tail());
            return;
        }
        let mut said = [self.stdout(), self.stderr()].into_iter();
        let has_secret = said.any(|text| text.contains(PLANTED));
        assert!(
            !(self.is_ours && has_secret),
            "{} prints a secret",
            self.name
        );
    }
}

impl Finished {
    /// Checks that the process has exited with 0.
    ///
    /// # Panics
    /// It has not.
    #[track_caller]
    pub fn well(self, name: &str) -> Self {
        assert!(
            self.status.success(),
            "{name} ended with {}\n--- stdout ---\n{}\n--- stderr ---\n{}",
            self.status,
            last_lines(&self.stdout),
            last_lines(&self.stderr)
        );
        self
    }
}

/// Lets this process open as many files as its hard limit allows. The usual soft limit is 1,024.
///
/// # Panics
/// The system refuses.
pub fn allow_many_files() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).expect("a process may raise its soft limit");
}

fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(60)..].join("\n")
}

/// The `selvage` command of this build, without configuration in the environment.
///
/// # Panics
/// It has not been built.
pub fn selvage() -> Command {
    selvage_at(&selvage_path())
}

/// The program and the clock of a node. The default is the server under test, with the machine's clock.
#[derive(Clone, Debug, Default)]
pub struct Launch {
    /// Another build of `selvage`.
    pub program: Option<PathBuf>,
    /// Seconds that the node adds to its wall clock.
    pub clock_offset: i64,
    /// Further variables of its environment.
    pub variables: Vec<(&'static str, String)>,
}

impl Launch {
    /// The previous release, which `cluster-tests/run` builds and names in `SELVAGE_EARLIER_PROGRAM`.
    ///
    /// # Panics
    /// There is no such program.
    #[must_use]
    pub fn earlier() -> Self {
        let program = std::env::var_os("SELVAGE_EARLIER_PROGRAM").map(PathBuf::from);
        assert!(
            program.as_deref().is_some_and(Path::is_file),
            "this test needs the previous release, which cluster-tests/run builds from the git history; \
             SELVAGE_EARLIER_PROGRAM is {program:?}"
        );
        Self {
            program,
            ..Self::default()
        }
    }

    /// Like [`selvage`], with this program and clock.
    ///
    /// # Panics
    /// The program cannot shift its clock.
    #[must_use]
    pub fn command(&self) -> Command {
        let mut command = self.with_clock();
        command.envs(self.variables.clone());
        command
    }

    fn with_clock(&self) -> Command {
        if self.clock_offset == 0 {
            return self.program.as_deref().map_or_else(selvage, selvage_at);
        }
        // Only the program that Cargo builds beside the tests has the feature `clock-offset`.
        let program = self.program.clone();
        let program = program.unwrap_or_else(|| profile_dir().join("selvage"));
        let mut search = Command::new("grep");
        let found = search.args(["-qF", CLOCK_OFFSET]).arg(&program).status();
        assert!(
            found.is_ok_and(|status| status.success()),
            "{} cannot shift its clock: build it with cargo test --workspace --no-run",
            program.display()
        );
        let mut command = selvage_at(&program);
        command.env(CLOCK_OFFSET, self.clock_offset.to_string());
        command
    }
}

fn selvage_at(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("SELVAGE_") {
            command.env_remove(name);
        }
    }
    command
}

/// The path of the server under test. `cluster-tests/run` builds it once and names it in
/// `SELVAGE_PROGRAM` (or `SELVAGE_BIN`). Otherwise it is the one that Cargo builds beside the tests of the
/// whole workspace.
fn selvage_path() -> PathBuf {
    let given = ["SELVAGE_BIN", "SELVAGE_PROGRAM"]
        .iter()
        .find_map(std::env::var_os);
    let path = given.map_or_else(|| profile_dir().join("selvage"), PathBuf::from);
    assert!(
        path.is_file(),
        "{} is missing: run the tests with cluster-tests/run",
        path.display()
    );
    path
}

/// Makes the kernel kill the process when the thread that started it ends.
fn die_with_this_thread(command: &Command) -> Command {
    let mut wrapped = Command::new("setpriv");
    wrapped.args(["--pdeathsig", "KILL", "--"]);
    wrapped.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapped.env(name, value),
            None => wrapped.env_remove(name),
        };
    }
    if let Some(folder) = command.get_current_dir() {
        wrapped.current_dir(folder);
    }
    wrapped
}

/// Stores the output of a pipe line by line. Invalid UTF-8 is replaced.
fn keep(pipe: impl Read, kept: &Mutex<String>) {
    let mut pipe = BufReader::new(pipe);
    let mut line = Vec::new();
    while let Ok(1..) = pipe.read_until(b'\n', &mut line) {
        kept.lock().push_str(&String::from_utf8_lossy(&line));
        line.clear();
    }
}

/// Only complete lines count, because the last one may still be incomplete.
fn find_listener(stdout: &str, node: &str, what: &str) -> Option<SocketAddr> {
    let whole = &stdout[..=stdout.rfind('\n')?];
    whole.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let field = |key: &str| {
            fields
                .iter()
                .find_map(|field| field.strip_prefix(key)?.strip_prefix('='))
        };
        let matches = fields.contains(&"listening")
            && field("node") == Some(node)
            && field("what") == Some(what);
        matches.then(|| field("addr")?.parse().ok()).flatten()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_found_by_node_and_kind_and_only_on_a_whole_line() {
        let said = "hello\nlistening node=edge-0 what=rtmp addr=127.0.0.1:40001\n\
                    listening node=edge-0 what=http addr=127.0.0.1:40002\n\
                    listening node=edge-1 what=rtmp addr=127.0.0.1:4";
        assert_eq!(
            find_listener(said, "edge-0", "http"),
            Some(([127, 0, 0, 1], 40002).into())
        );
        assert_eq!(find_listener(said, "edge-1", "rtmp"), None);
    }

    #[test]
    fn a_process_reports_its_output_and_exit_status() {
        let finished =
            Process::spawn("sh", Command::new("sh").args(["-c", "echo out; exit 3"])).wait(SOON);
        assert_eq!(finished.status.code(), Some(3));
        assert_eq!(finished.stdout, "out\n");
    }

    #[test]
    fn a_killed_process_is_gone() {
        let mut process = Process::spawn("sleep", Command::new("sleep").arg("1000"));
        until("it has memory", SOON, || process.resident() > 0);
        process.kill();
        assert!(process.ended().is_some_and(|status| !status.success()));
    }
}
