//! FFmpeg as a child process: without a shell, without the edge's variables, and never longer than the edge.

mod group;

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use flv::file::{Reader, Tag};
use jobs::ffmpeg::{ErrorLog, Overrun, last_lines};
use jobs::wire::Failure;
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStderr, ChildStdin, Command};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Interval, MissedTickBehavior};

use self::group::Group;
use super::permits::ChildPermit;
use edge_config::Jobs;

/// A running FFmpeg. Its process group is killed when this is dropped.
pub(super) struct Ffmpeg {
    /// Before the child, whose ID is not reused until it is reaped.
    group: Option<Group>,
    child: Child,
    /// Returns the end of its standard error.
    said: JoinHandle<String>,
    /// The overrun that its standard error has named.
    overrun: watch::Receiver<Option<Overrun>>,
    permit: ChildPermit,
    measurements: Interval,
}

/// How a child is started.
pub(super) struct Launch {
    pub(super) permit: ChildPermit,
    /// Whether the kernel limits its allocations. Drivers of hardware encoders map far more memory than they use.
    pub(super) has_ceiling: bool,
    /// Whether FFmpeg gives way to viewers on a busy machine. A converter of audio does not: it costs little, and viewers wait for it.
    pub(super) is_nice: bool,
    /// The number of pipes for its outputs.
    pub(super) outputs: usize,
}

/// The FLV that FFmpeg writes to one pipe.
pub(super) struct Tags {
    pipe: pipe::Receiver,
    buffer: BytesMut,
    reader: Reader,
    /// Set if the pipe has Opus instead.
    opus: Option<jobs::pull::OpusReader>,
}

/// The first argument with which this program becomes FFmpeg: see [`exec_if_child`].
const AS_CHILD: &str = "--exec-child";

/// The beginnings of the variables that FFmpeg gets. Others may have secrets, or make it write reports.
const VARIABLES: [&str; 9] = [
    "PATH",
    "LD_LIBRARY_PATH",
    "HOME",
    "TMPDIR",
    "SSL_CERT_",
    "LIBVA_",
    "CUDA_",
    "NVIDIA_",
    "ONEVPL_",
];

/// FFmpeg runs with this much less priority, so that it does not delay viewers.
const NICE: i32 = 5;

const READ_SIZE: usize = 64 * 1024;

/// How often the memory of a child is compared with its permit.
const MEASURE_EVERY: Duration = Duration::from_millis(250);

/// With this `oom_score_adj`, the kernel kills a child before its edge.
const OOM_FIRST: &str = "1000";

const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Held while descriptors can be inherited, so that only the right child gets them.
static SPAWNING: Mutex<()> = Mutex::new(());

/// Every program that runs an edge calls this first. If it was started to become FFmpeg, it asks the kernel to kill it with its
/// parent, limits its own memory, and becomes FFmpeg. Between fork and exec that would need unsafe code. Returns a code if that has failed,
/// or if the program has served as the keeper of FFmpeg's process groups.
#[must_use]
pub fn exec_if_child() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    let first = arguments.next()?;
    if first == group::AS_KEEPER {
        return Some(group::keep());
    }
    (first == AS_CHILD).then_some(())?;
    let (parent, ceiling) = (arguments.next()?, arguments.next()?);
    let (nice, program) = (arguments.next()?.to_str()?.parse().ok()?, arguments.next()?);
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
    if parent == OsStr::new(&std::os::unix::process::parent_id().to_string()) {
        let _ = rustix::process::nice(nice);
        let _ = std::fs::write("/proc/self/oom_score_adj", OOM_FIRST);
        let mut command = std::process::Command::new(&program);
        command.args(arguments);
        if let Some(ceiling @ 1..) = ceiling.to_str().and_then(|it| it.parse().ok()) {
            lower(Resource::Stack, jobs::memory::STACK);
            lower(Resource::Data, ceiling);
        }
        let error = command.exec();
        let _ = io::Write::write_fmt(
            &mut io::stderr(),
            format_args!("{}: {error}\n", program.display()),
        );
    }
    Some(ExitCode::FAILURE)
}

/// Lowers a limit of this process to `bytes`.
fn lower(resource: Resource, bytes: u64) {
    let limit = getrlimit(resource);
    let current = Some(limit.current.map_or(bytes, |it| it.min(bytes)));
    let _ = setrlimit(resource, Rlimit { current, ..limit });
}

/// Whether the configured FFmpeg exists. It is not started.
pub(super) fn is_installed(settings: &Jobs) -> bool {
    let program = program(settings);
    if program.components().count() > 1 {
        return program.is_file();
    }
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).any(|it| it.join(program).is_file())
}

/// Whether the configured FFmpeg can be used.
///
/// # Errors
/// Why not, and what to do.
pub async fn check(settings: &Jobs) -> Result<(), String> {
    let shown = program(settings).display();
    let printed = async {
        let mut command = command(settings, None, true)?;
        let child = {
            let _alone = SPAWNING.lock();
            command
                .arg("-encoders")
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .spawn()?
        };
        let _group = Group::of(&child);
        tokio::time::timeout(CHECK_TIMEOUT, child.wait_with_output()).await?
    };
    let checked = match printed.await {
        Ok(output) if output.status.success() => jobs::ffmpeg::check(
            &String::from_utf8_lossy(&[output.stderr, output.stdout].concat()),
            &settings.encoder,
        ),
        Ok(output) => Err(last_lines(&String::from_utf8_lossy(&output.stderr))),
        Err(error) => Err(error.to_string()),
    };
    checked.map_err(|why| {
        format!("{shown} cannot be used ({why}); install FFmpeg 5.1 or later, or set jobs.ffmpeg")
    })
}

impl Ffmpeg {
    /// Starts it. `arguments` is given the descriptors of the pipes for its outputs. `wrong_passphrases` counts
    /// the SRT handshakes that fail for that reason.
    pub(super) fn start(
        settings: &Jobs,
        wrong_passphrases: Arc<AtomicU64>,
        launch: Launch,
        arguments: impl FnOnce(&[i32]) -> Vec<String>,
    ) -> Result<(Self, ChildStdin, Vec<Tags>), Failure> {
        let start = || {
            let ceiling = launch.has_ceiling.then(|| launch.permit.ceiling());
            let (mut tags, mut command) = (Vec::new(), command(settings, ceiling, launch.is_nice)?);
            let alone = SPAWNING.lock();
            let mut inherited = Vec::new();
            for _ in 0..launch.outputs {
                let (read, write) = io::pipe()?;
                inherited.push(rustix::io::dup(write)?);
                let pipe = pipe::Receiver::from_owned_fd(read.into())?;
                tags.push(Tags {
                    pipe,
                    buffer: BytesMut::new(),
                    reader: Reader::new(),
                    opus: None,
                });
            }
            let numbers: Vec<_> = inherited.iter().map(OwnedFd::as_raw_fd).collect();
            let mut child = command
                .args(arguments(&numbers))
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .spawn()?;
            drop((inherited, alone));
            let group = Group::of(&child);
            let (input, errors) = child
                .stdin
                .take()
                .zip(child.stderr.take())
                .ok_or(io::ErrorKind::BrokenPipe)?;
            let (noticed, overrun) = watch::channel(None);
            let mut measurements = tokio::time::interval(MEASURE_EVERY);
            measurements.set_missed_tick_behavior(MissedTickBehavior::Delay);
            Ok((
                Self {
                    group,
                    child,
                    said: node::task::spawn(listen(errors, wrong_passphrases, noticed)),
                    overrun,
                    permit: launch.permit,
                    measurements,
                },
                input,
                tags,
            ))
        };
        start().map_err(|error: io::Error| {
            Failure::new("ffmpeg", &format!("FFmpeg cannot be started: {error}"))
        })
    }

    /// Keeps its permit at the memory that it uses, and ends its group after it. Resolves when the worker cannot afford that. Cancel safe.
    pub(super) async fn outgrown(&mut self) -> Failure {
        loop {
            self.measurements.tick().await;
            if matches!(self.child.try_wait(), Ok(Some(_))) {
                // The rest of its group would keep its pipes open, and so hide its end.
                self.group = None;
            }
            let used = self.child.id().and_then(anonymous_memory).unwrap_or(0);
            if let Err(refusal) = self.permit.cover(used) {
                return refusal;
            }
        }
    }

    /// The overrun that it has named so far.
    pub(super) fn overrun(&self) -> Option<Overrun> {
        *self.overrun.borrow()
    }

    /// Waits for its end, after its outputs have ended. `redact` is applied to what it has said.
    ///
    /// # Errors
    /// It has failed.
    pub(super) async fn ended(&mut self, redact: impl Fn(&str) -> String) -> Result<(), Failure> {
        let status = self
            .child
            .wait()
            .await
            .map_err(|error| Failure::new("ffmpeg", &error.to_string()))?;
        // The rest of its group would keep its standard error open.
        self.group = None;
        if status.success() {
            return Ok(());
        }
        let said = (&mut self.said).await.unwrap_or_default();
        let said: Vec<_> = said.lines().map(redact).collect();
        Err(Failure::new(
            "ffmpeg",
            &format!(
                "FFmpeg has ended with {status}: {}",
                last_lines(&said.join("\n"))
            ),
        ))
    }
}

impl Tags {
    /// FFmpeg writes what an [`OpusReader`](jobs::pull::OpusReader) reads.
    pub(super) fn expect_opus(&mut self) {
        self.opus = Some(jobs::pull::OpusReader::default());
    }

    /// The next tag; `None` when FFmpeg has closed the pipe. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<Tag>, Failure> {
        let failure = |why: &dyn std::fmt::Display| {
            Failure::new("ffmpeg", &format!("FFmpeg's output cannot be read: {why}"))
        };
        loop {
            let tag = match &mut self.opus {
                Some(opus) => opus.handle_bytes(&mut self.buffer),
                None => (self.reader.handle_bytes(&mut self.buffer)).map_err(|it| failure(&it))?,
            };
            if let Some(tag) = tag {
                return Ok(Some(tag));
            }
            if self.buffer.capacity() - self.buffer.len() < READ_SIZE / 16 {
                self.buffer.reserve(READ_SIZE);
            }
            if self
                .pipe
                .read_buf(&mut self.buffer)
                .await
                .map_err(|it| failure(&it))?
                == 0
            {
                return Ok(None);
            }
        }
    }
}

fn program(settings: &Jobs) -> &Path {
    settings.ffmpeg.as_deref().unwrap_or(Path::new("ffmpeg"))
}

/// The resident bytes of a process that are not pages of files.
fn anonymous_memory(process: u32) -> Option<u64> {
    let statm = std::fs::read_to_string(format!("/proc/{process}/statm")).ok()?;
    let mut pages = statm.split(' ').skip(1).map(|it| it.parse::<u64>().ok());
    let (resident, of_files) = (pages.next()??, pages.next()??);
    Some(resident.saturating_sub(of_files) * rustix::param::page_size() as u64)
}

/// This program.
fn own_command() -> io::Result<Command> {
    // The first still names this program after an update has replaced its file.
    let own = Some(PathBuf::from("/proc/self/exe")).filter(|it| it.exists());
    Ok(Command::new(own.map_or_else(std::env::current_exe, Ok)?))
}

/// `ceiling` limits the bytes that the child can allocate.
fn command(settings: &Jobs, ceiling: Option<u64>, is_nice: bool) -> io::Result<Command> {
    let mut command = own_command()?;
    let is_passed = |name: &OsStr| {
        VARIABLES
            .iter()
            .any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()))
    };
    command
        .arg(AS_CHILD)
        .arg(std::process::id().to_string())
        .arg(ceiling.unwrap_or(0).to_string())
        .arg(if is_nice { NICE } else { 0 }.to_string())
        .arg(program(settings));
    command
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| is_passed(name)));
    // In a group of its own, so that Ctrl-C reaches only the edge, and the children of a wrapper script can be killed.
    command
        .process_group(0)
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    Ok(command)
}

/// Reads a standard error to its end. Returns its last whole lines.
async fn listen(
    mut errors: ChildStderr,
    wrong_passphrases: Arc<AtomicU64>,
    overrun: watch::Sender<Option<Overrun>>,
) -> String {
    let mut log = ErrorLog::default();
    while let Ok(read @ 1..) = errors.read_buf(log.buffer()).await {
        let signs = log.handle_read(read);
        if signs.has_wrong_passphrase {
            wrong_passphrases.fetch_add(1, Ordering::Relaxed);
        }
        if signs.overrun.is_some() {
            overrun.send_replace(signs.overrun);
        }
    }
    log.whole_lines()
}
