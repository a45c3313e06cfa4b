//! A foreign collector for this project's spans: rotel (PyPI), which receives OTLP over gRPC
//! and prints it.
//!
//! A test fails if the program is missing; `cluster-tests/peers/install` installs it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::Command;

use tempfile::TempDir;

use super::ports;
use super::process::Process;
use super::until::{SOON, until, until_costly};
use crate::target::target_dir;

/// A collector, and a configuration that sends spans to it.
#[derive(Debug)]
pub struct Collector {
    process: Process,
    folder: TempDir,
    endpoint: String,
}

/// A received span.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The program: `service.name`.
    pub service: String,
    /// The node: `service.instance.id`.
    pub node: String,
    /// Its name.
    pub name: String,
    /// Its trace.
    pub trace: String,
    /// Its id.
    pub id: String,
    /// The id of its parent, or an empty string.
    pub parent: String,
    /// `SERVER` and the like.
    pub kind: String,
    /// `UNSET`, `OK` or `ERROR`.
    pub status: String,
    /// Start and end, in nanoseconds since 1970.
    pub times: (u64, u64),
    /// Its attributes, as text.
    pub attributes: BTreeMap<String, String>,
    /// Its links: trace and span id.
    pub links: Vec<(String, String)>,
}

impl Collector {
    /// Starts a collector, and waits until it listens.
    ///
    /// # Panics
    /// It is not installed, or does not start.
    #[must_use]
    #[track_caller]
    pub fn start() -> Self {
        let path = target_dir().join("peers/rotel/rotel-agent");
        assert!(
            path.is_file(),
            "{} is missing: run cluster-tests/peers/install",
            path.display()
        );
        let folder = tempfile::tempdir().expect("a temporary folder");
        let ports = ports::free(2);
        let mut command = Command::new(&path);
        // The program embeds an interpreter, which the linker does not find on all systems.
        let libraries = path.with_file_name("lib");
        command.env("LD_LIBRARY_PATH", libraries);
        command.args(["start", "--exporter", "blackhole"]);
        command.args(["--debug-log", "traces", "--debug-log-verbosity", "detailed"]);
        command.args(["--batch-timeout", "20ms"]);
        for (flag, addr) in ["--otlp-grpc-endpoint", "--otlp-http-endpoint"]
            .iter()
            .zip(&ports)
        {
            command.arg(flag).arg(addr.to_string());
        }
        for (flag, file) in [("--pid-file", "pid"), ("--log-file", "log")] {
            command.arg(flag).arg(folder.path().join(file));
        }
        let process = Process::spawn("rotel", &command);
        let endpoint = format!("http://{}", ports[0]);
        let this = Self {
            process,
            folder,
            endpoint,
        };
        this.write(
            "trace.toml",
            &format!("[trace]\nendpoint = \"{}\"\n", this.endpoint),
        );
        this.write(
            "clients.toml",
            &format!(
                "[trace]\nendpoint = \"{}\"\nclients = true\n",
                this.endpoint
            ),
        );
        until("the collector listens", SOON, || {
            std::net::TcpStream::connect(ports[0]).is_ok()
        });
        this
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.folder.path().join(name), text).expect("a temporary file");
    }

    /// A configuration for nodes that send their spans here.
    #[must_use]
    pub fn config(&self) -> String {
        self.folder.path().join("trace.toml").display().to_string()
    }

    /// Like [`Self::config`], for edges that accept trace contexts from clients.
    #[must_use]
    pub fn config_with_clients(&self) -> String {
        self.folder
            .path()
            .join("clients.toml")
            .display()
            .to_string()
    }

    /// Its address.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Everything received so far as text, including the messages of statuses and the events of spans.
    #[must_use]
    pub fn text(&self) -> String {
        self.process.stdout()
    }

    /// The spans received so far.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        read(&self.process.stdout())
    }

    /// Waits for a span.
    ///
    /// # Panics
    /// It does not arrive in time.
    #[track_caller]
    pub fn until(&self, what: &str, mut wanted: impl FnMut(&Span) -> bool) -> Span {
        until_costly(what, SOON, || {
            self.spans().into_iter().find(|span| wanted(span))
        })
    }

    /// Waits for this many spans.
    ///
    /// # Panics
    /// They do not arrive in time.
    #[track_caller]
    pub fn until_all(
        &self,
        what: &str,
        count: usize,
        mut wanted: impl FnMut(&Span) -> bool,
    ) -> Vec<Span> {
        until_costly(what, SOON, || {
            let mut found = self.spans();
            found.retain(|span| wanted(span));
            (found.len() >= count).then_some(found)
        })
    }

    /// The spans of a trace as a table, for failure messages.
    #[must_use]
    pub fn table(&self, trace: &str) -> String {
        let mut text = String::new();
        let mut spans = self.spans();
        spans.retain(|span| span.trace == trace);
        spans.sort_by_key(|span| span.times);
        for span in &spans {
            let _ = writeln!(
                text,
                "{:8} {:20} {:8} {} <- {:16} {:6} {} us {:?}",
                span.node,
                span.name,
                span.kind,
                span.id,
                span.parent,
                span.status,
                (span.times.1 - span.times.0) / 1000,
                span.attributes,
            );
        }
        text
    }
}

impl Span {
    /// The value of an attribute, or an empty string.
    #[must_use]
    pub fn says(&self, key: &str) -> &str {
        self.attributes.get(key).map_or("", String::as_str)
    }

    /// Whether `parent` is its parent, in the same trace.
    #[must_use]
    pub fn is_part_of(&self, parent: &Self) -> bool {
        self.trace == parent.trace && self.parent == parent.id
    }

    /// Whether it is linked to `other`.
    #[must_use]
    pub fn is_linked_to(&self, other: &Self) -> bool {
        let other = (&other.trace, &other.id);
        self.links.iter().any(|(trace, id)| (trace, id) == other)
    }
}

/// Parses the collector's output.
fn read(said: &str) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    let mut resource = Span::default();
    let (mut part, mut link) = (Part::Resource, String::new());
    // The last line may be incomplete, and with it the last span.
    let whole = &said[..said.rfind('\n').map_or(0, |end| end + 1)];
    for line in whole.lines() {
        let line = line.trim();
        if line.starts_with("ResourceSpans #") {
            (part, resource) = (Part::Resource, Span::default());
        } else if line.starts_with("Span #") {
            part = Part::Span;
            spans.push(Span {
                service: resource.service.clone(),
                node: resource.node.clone(),
                ..Span::default()
            });
        } else if line == "Attributes:" {
            part = Part::Attributes;
        } else if line.starts_with("Events:") || line.starts_with("Event #") {
            part = Part::Other;
        } else if line.starts_with("Links:")
            || line.starts_with("Link #")
            || line.starts_with("SpanLink #")
        {
            part = Part::Links;
        }
        let Some(span) = spans.last_mut() else {
            note(&mut resource, line);
            continue;
        };
        let field = |name: &str| {
            let (key, value) = line.split_once(':')?;
            let key = key.trim().trim_start_matches("-> ");
            (key == name).then(|| value.trim().to_owned())
        };
        match part {
            Part::Resource => note(&mut resource, line),
            Part::Span => {
                for (name, to) in [
                    ("Trace ID", &mut span.trace),
                    ("Parent ID", &mut span.parent),
                    ("ID", &mut span.id),
                    ("Name", &mut span.name),
                ] {
                    if let Some(value) = field(name) {
                        *to = value;
                    }
                }
                if let Some(kind) = field("Kind") {
                    kind.trim_start_matches("SPAN_KIND_")
                        .clone_into(&mut span.kind);
                }
                if let Some(code) = field("Status code") {
                    code.trim_start_matches("STATUS_CODE_")
                        .clone_into(&mut span.status);
                }
                if let Some(at) = field("Start time") {
                    span.times.0 = at.parse().unwrap_or_default();
                }
                if let Some(at) = field("End time") {
                    span.times.1 = at.parse().unwrap_or_default();
                }
            }
            Part::Attributes => {
                if let Some((key, value)) = attribute(line) {
                    span.attributes.insert(key, value);
                }
            }
            Part::Links => {
                if let Some(trace) = field("Trace ID") {
                    link = trace;
                }
                if let Some(id) = field("ID").or_else(|| field("Span ID")) {
                    span.links.push((link.clone(), id));
                }
            }
            Part::Other => {}
        }
    }
    spans
}

enum Part {
    Resource,
    Span,
    Attributes,
    Links,
    Other,
}

fn note(resource: &mut Span, line: &str) {
    match attribute(line) {
        Some((key, value)) if key == "service.name" => resource.service = value,
        Some((key, value)) if key == "service.instance.id" => resource.node = value,
        Some(_) | None => {}
    }
}

/// `-> key: Str(value)`.
fn attribute(line: &str) -> Option<(String, String)> {
    let (key, value) = line.strip_prefix("-> ")?.split_once(": ")?;
    let (_type, value) = value.split_once('(')?;
    Some((key.to_owned(), value.strip_suffix(')')?.to_owned()))
}
