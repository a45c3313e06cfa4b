//! The same small program with the `MultiConnection` of each language. It takes commands and reports in lines.
//!
//! | command | report |
//! |---|---|
//! | at the start | `NetConnection.Setup.Success`, or `NetConnection.Setup.Failed WHY` |
//! | `call METHOD` | `METHOD = RESULT`, or `METHOD failed CODE` |
//! | `use OBJECT` | `uses OBJECT` |
//! | `set OBJECT` or `remove OBJECT`, of the slot `own` | `set: success`, `set: lost`, or `set: CODE` |
//! | `overfill OBJECT`, which sets `own` to 70,000 bytes | the same |
//! | `flood OBJECT`, which sets 1,024 slots at once, five of them to 60,000 bytes | `flooded` |
//! | `shout OBJECT`, which sends 20,000 values, or `drone OBJECT`, which sends 70,000 bytes | `shout: CODE` |
//! | `whisper OBJECT`, which sends a message without arguments | |
//! | `update OBJECT`, which adds 1 to the slot `n` | `updated N`, or `update: CODE` |
//! | `close` | |
//!
//! It also reports `up SERVER`, `primary SERVER`, `sync SLOT`, and `METHOD(ARGUMENT)` for a call of the script, which it answers
//! with `yes`.

use std::sync::Arc;

use client::{
    MultiConnection, MultiEvent, MultiEvents, MultiOptions, Need, Options, ServerState, SoOutcome,
    Value,
};
use parking_lot::Mutex;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Process, SOON, until_ok};
use tokio::runtime::Runtime;

const JAVASCRIPT: &str = r#"
const [library, need, name, ...urls] = process.argv.slice(1);
const { MultiConnection, SharedObject } = await import(library);
const { createInterface } = await import("node:readline");
const say = console.log;
const connection = new MultiConnection();
connection.need = need;
for (const method of ["welcome", "added", "question", "answered"]) {
  connection.client[method] = (...args) => (say(`${method}(${args})`), "yes");
}
connection.addEventListener("netStatus", ({ info: { code, description } }) => {
  if (code.includes("Setup")) say(description ? `${code} ${description}` : code);
});
connection.addEventListener("edge", ({ uri, error }) => error || say("up", urls.indexOf(uri)));
connection.addEventListener("switch", () => say("primary", urls.indexOf(connection.uri)));
connection.connect(urls, name).catch(() => {});
const objects = {};
const commands = {
  call: (method) => connection.call(method).then((result) => say(`${method} = ${result}`), ({ code }) => say(method, "failed", code)),
  use: (name) => {
    objects[name] = SharedObject.getRemote(name);
    objects[name].addEventListener("sync", ({ changes }) => {
      for (const { code, name, status } of changes.filter((change) => change.name)) {
        say("sync", name);
        if (name === "own") say("set:", status ?? { reject: "lost", delete: "success" }[code] ?? code);
      }
    });
    objects[name].connect(connection).then(() => say("uses", name));
  },
  set: (name) => objects[name].setProperty("own", 1),
  remove: (name) => objects[name].setProperty("own", null),
  overfill: (name) => objects[name].setProperty("own", "x".repeat(70000)),
  flood: (name) => {
    let left = 1024;
    objects[name].addEventListener("sync", ({ changes }) => {
      if (left > 0 && (left -= changes.filter(({ code }) => code === "success").length) === 0) say("flooded");
    });
    for (let slot = 0; slot < 1024; slot++) objects[name].setProperty(`${slot}`, "x".repeat(slot < 1019 ? 1 : 60000));
  },
  whisper: (name) => objects[name].send("hear"),
  drone: (name) => commands.shout(name, "x".repeat(70000)),
  shout: (name, argument = Array(20000).fill(true)) => {
    objects[name].addEventListener("netStatus", ({ info }) => say("shout:", info.code), { once: true });
    objects[name].send("hear", argument);
  },
  update: (name) => objects[name].update("n", (n = 0) => n + 1).then((n) => say("updated", n), ({ code }) => say("update:", code)),
  close: () => connection.close(),
};
for await (const line of createInterface({ input: process.stdin })) {
  const [command, word] = line.split(" ");
  commands[command](word);
}
"#;

#[derive(Clone, Copy, Debug)]
pub(super) enum Language {
    Rust,
    JavaScript,
}

pub(super) enum Program {
    Rust(Runtime, MultiConnection, Lines),
    JavaScript(Box<Process>),
}

#[derive(Clone, Default)]
pub(super) struct Lines(Arc<Mutex<Vec<String>>>);

impl Lines {
    fn say(&self, line: String) {
        self.0.lock().push(line);
    }
}

impl Program {
    /// `name` is its argument of `connect`.
    pub(super) fn start(language: Language, need: Need, name: &str, urls: &[String]) -> Self {
        match language {
            Language::JavaScript => {
                let library = concat!(env!("CARGO_MANIFEST_DIR"), "/../client/web/src/index.js");
                let need = if need == Need::All { "all" } else { "one" };
                let mut node = program("node", "nodejs");
                node.args(["--input-type=module", "-e", JAVASCRIPT]);
                node.args([library, need, name]).args(urls);
                Self::JavaScript(Box::new(Process::converse("node", &node)))
            }
            Language::Rust => {
                let mut builder = tokio::runtime::Builder::new_multi_thread();
                let runtime = builder.worker_threads(1).enable_all().build().unwrap();
                let (connect, lines) =
                    (Options::player().with_args([name.into()]), Lines::default());
                let multi = runtime.block_on(async {
                    let (multi, events) = MultiConnection::with(MultiOptions { connect, need });
                    tokio::spawn(report(multi.clone(), events, lines.clone()));
                    multi.connect(urls).await.unwrap();
                    multi
                });
                Self::Rust(runtime, multi, lines)
            }
        }
    }

    pub(super) fn say(&mut self, command: &str) {
        match self {
            Self::Rust(runtime, multi, lines) => {
                runtime.spawn(execute(multi.clone(), command.to_owned(), lines.clone()));
            }
            Self::JavaScript(node) => node.say(command),
        }
    }

    /// The reports that begin with this text.
    pub(super) fn lines(&self, start: &str) -> Vec<String> {
        let mut lines = match self {
            Self::Rust(_, _, lines) => lines.0.lock().clone(),
            Self::JavaScript(node) => node.stdout().lines().map(str::to_owned).collect(),
        };
        lines.retain(|line| line.starts_with(start));
        lines
    }

    /// Waits until there are so many reports that begin with this text.
    #[track_caller]
    pub(super) fn until(&self, count: usize, start: &str) -> Vec<String> {
        until_ok(SOON, || match self.lines(start) {
            lines if lines.len() >= count => Ok(lines),
            _ => Err(format!("not {count} of {start:?}: {:?}", self.lines(""))),
        })
    }

    /// Gives a command, and returns the next report that begins with this text.
    #[track_caller]
    pub(super) fn ask(&mut self, command: &str, start: &str) -> String {
        let before = self.lines(start).len();
        self.say(command);
        self.until(before + 1, start).remove(before)
    }
}

fn show(value: &Value) -> String {
    match (value.as_f64(), value.as_str(), value.as_bool()) {
        (Some(number), ..) => number.to_string(),
        (_, Some(text), _) => text.to_owned(),
        (.., Some(truth)) => truth.to_string(),
        _ => format!("{value:?}"),
    }
}

async fn execute(multi: MultiConnection, command: String, lines: Lines) {
    let line = match command.split_once(' ').unwrap_or((&command, "")) {
        ("call", method) => match multi.call(method, []).await {
            Ok(result) => format!("{method} = {}", show(&result)),
            Err(error) => format!("{method} failed {}", error.code().unwrap_or_default()),
        },
        ("use", name) => return multi.shared_object_setup(name, false).await.unwrap(),
        (verb @ ("set" | "remove" | "overfill"), name) => {
            let path = format!("{name}.data.own");
            let value = match verb {
                "set" => 1.0.into(),
                "remove" => Value::Null,
                _ => "x".repeat(70_000).as_str().into(),
            };
            format!(
                "set: {}",
                outcome(multi.set_so_value(&path, value).await.unwrap())
            )
        }
        ("flood", name) => {
            let mut writes = tokio::task::JoinSet::new();
            for slot in 0..1_024 {
                let (multi, path) = (multi.clone(), format!("{name}.data.{slot}"));
                let text = "x".repeat(if slot < 1_019 { 1 } else { 60_000 });
                writes.spawn(async move { multi.set_so_value(&path, text.as_str().into()).await });
            }
            for written in writes.join_all().await {
                assert_eq!(outcome(written.unwrap()), "success");
            }
            "flooded".to_owned()
        }
        ("whisper", name) => return drop(multi.so_send(name, "hear", []).await.unwrap()),
        (verb @ ("shout" | "drone"), name) => {
            let args = match verb {
                "shout" => vec![Value::from(true); 20_000],
                _ => vec!["x".repeat(70_000).as_str().into()],
            };
            let sent = multi.so_send(name, "hear", args);
            format!("shout: {}", outcome(sent.await.unwrap()))
        }
        ("update", name) => {
            let (path, mut new) = (format!("{name}.data.n"), 0.0);
            let add = |value: Option<&Value>| {
                new = value.and_then(Value::as_f64).unwrap_or_default() + 1.0;
                new.into()
            };
            let updated = multi.update_so_value(&path, add).await.unwrap();
            if let SoOutcome::Success { .. } = updated {
                format!("updated {new}")
            } else {
                format!("update: {}", outcome(updated))
            }
        }
        ("close", _) => return multi.nc_close().await.unwrap(),
        other => panic!("{other:?}"),
    };
    lines.say(line);
}

fn outcome(outcome: SoOutcome) -> String {
    match outcome {
        SoOutcome::Success { .. } => "success".to_owned(),
        SoOutcome::Reject { .. } => "lost".to_owned(),
        SoOutcome::Refused { code } => code,
        SoOutcome::Undecided => "SharedObject.Undecided".to_owned(),
        SoOutcome::Unreachable | SoOutcome::Replaced => {
            format!("{outcome:?}")
        }
    }
}

async fn report(multi: MultiConnection, mut events: MultiEvents, lines: Lines) {
    let mut used = std::collections::BTreeSet::new();
    while let Some(event) = events.next().await {
        match event {
            MultiEvent::OnStatus(status) if status.complete => lines.say(status.code().to_owned()),
            MultiEvent::OnStatus(status) => lines.say(format!("{} {status}", status.code())),
            MultiEvent::Server { server, state } => {
                if matches!(state, ServerState::Standby | ServerState::Primary) {
                    lines.say(format!("up {server}"));
                }
                if state == ServerState::Primary {
                    lines.say(format!("primary {server}"));
                }
            }
            MultiEvent::Sync { name, event } => {
                if used.insert(name.clone()) {
                    lines.say(format!("uses {name}"));
                }
                for change in event.list.iter().filter(|it| !it.name.is_empty()) {
                    lines.say(format!("sync {}", change.name));
                }
            }
            MultiEvent::Call {
                server,
                request,
                name,
                args,
            } => {
                let args: Vec<String> = args.iter().map(show).collect();
                lines.say(format!("{name}({})", args.join(",")));
                if let Some(request) = request {
                    multi
                        .answer(server, request, Ok("yes".into()))
                        .await
                        .unwrap();
                }
            }
            MultiEvent::Message { .. }
            | MultiEvent::SoStatus { .. }
            | MultiEvent::NsStatus { .. }
            | MultiEvent::NetStatus { .. } => {}
        }
    }
}
