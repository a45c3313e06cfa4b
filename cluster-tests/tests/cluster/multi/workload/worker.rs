//! One `MultiConnection` that takes commands and reports, one JSON object at a time. `client/web/tests/worker.js` is the same in
//! JavaScript, and describes them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::mpsc;
use std::time::Duration;

use client::amf::json::show;
use client::{
    Error, MultiConnection, MultiEvent, MultiEvents, MultiOptions, Need, Options, SoOutcome, Value,
};
use selvage_cluster_tests::lab::Process;
use selvage_cluster_tests::lab::peer::program;
use serde_json::{Value as Json, json};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{LocalSet, spawn_local};

use crate::multi::program::Language;

/// Dropping it kills the client.
pub(super) enum Worker {
    Rust(UnboundedSender<Json>, mpsc::Receiver<Json>),
    /// The process, and how many bytes of its output were read.
    JavaScript(Box<Process>, usize),
}

impl Worker {
    pub(super) fn start(language: Language, name: &str, urls: &[String]) -> Self {
        if let Language::JavaScript = language {
            let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../client/web/tests/worker.js");
            let mut node = program("node", "nodejs");
            node.args([script, name]).args(urls);
            return Self::JavaScript(Box::new(Process::converse(name, &node)), 0);
        }
        let ((commands, inbox), (outbox, reports)) = (unbounded_channel(), mpsc::channel());
        let urls = urls.to_vec();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            LocalSet::new().block_on(&runtime.unwrap(), serve(&urls, inbox, outbox));
        });
        Self::Rust(commands, reports)
    }

    pub(super) fn say(&mut self, command: Json) {
        match self {
            Self::Rust(commands, _) => commands.send(command).unwrap(),
            Self::JavaScript(node, _) => node.say(&command.to_string()),
        }
    }

    /// The reports since the last call.
    pub(super) fn reports(&mut self) -> Vec<Json> {
        match self {
            Self::Rust(_, reports) => reports.try_iter().collect(),
            Self::JavaScript(node, read) => {
                let output = node.stdout();
                let end = output.rfind('\n').map_or(0, |it| it + 1);
                let lines = output[std::mem::replace(read, end)..end].lines();
                lines.map(|line| line.parse().expect(line)).collect()
            }
        }
    }
}

struct Program {
    multi: MultiConnection,
    outbox: mpsc::Sender<Json>,
    handles: RefCell<BTreeMap<String, Handle>>,
    /// The objects whose content has arrived.
    ready: RefCell<BTreeSet<String>>,
}

struct Handle {
    object: String,
    /// The ID of its `open`, until that is answered.
    opening: Option<Json>,
}

async fn serve(urls: &[String], mut inbox: UnboundedReceiver<Json>, outbox: mpsc::Sender<Json>) {
    let (connect, need) = (Options::player(), Need::One);
    let (multi, events) = MultiConnection::with(MultiOptions { connect, need });
    multi
        .await_outcomes(Duration::from_secs(540))
        .await
        .unwrap();
    multi.connect(urls).await.unwrap();
    let program = Rc::new(Program {
        multi,
        outbox,
        handles: RefCell::default(),
        ready: RefCell::default(),
    });
    spawn_local(Rc::clone(&program).report(events));
    while let Some(command) = inbox.recv().await {
        match command["op"].as_str().unwrap() {
            "open" | "close" | "abandon" => program.manage(&command).await,
            _ => {
                spawn_local(Rc::clone(&program).execute(command));
                // It makes its request before the next command does.
                tokio::task::yield_now().await;
            }
        }
    }
}

impl Program {
    fn say(&self, report: Json) {
        // The client may have been killed.
        let _ = self.outbox.send(report);
    }

    fn answer(&self, id: &Json, answer: Result<Json, String>) {
        self.say(match answer {
            Ok(result) => json!({ "id": id, "ok": result }),
            Err(code) => json!({ "id": id, "error": code }),
        });
    }

    async fn manage(&self, command: &Json) {
        let (id, name) = (&command["id"], command["handle"].as_str().unwrap());
        if let Some(object) = command["object"]
            .as_str()
            .filter(|_| command["op"] == "open")
        {
            let is_ready = self.ready.borrow().contains(object);
            let handle = Handle {
                object: object.to_owned(),
                opening: (!is_ready).then(|| id.clone()),
            };
            self.handles.borrow_mut().insert(name.to_owned(), handle);
            if is_ready {
                self.answer(id, Ok(Json::Null));
            }
            return self.multi.shared_object_setup(object, true).await.unwrap();
        }
        let handle = self.handles.borrow_mut().remove(name).unwrap();
        if let Some(opening) = &handle.opening {
            self.answer(opening, Err("closed".to_owned()));
        }
        if command["op"] == "close" {
            self.multi
                .shared_object_close(&handle.object)
                .await
                .unwrap();
            if self.multi.so_data(&handle.object).await.is_err() {
                // Events from before the close are reported first.
                tokio::task::yield_now().await;
                self.ready.borrow_mut().remove(&handle.object);
            }
        }
        self.answer(id, Ok(Json::Null));
    }

    async fn execute(self: Rc<Self>, command: Json) {
        let answer = match self.request(&command).await {
            Ok(answer) => answer,
            Err(error) => Err(error
                .code()
                .map_or_else(|| error.to_string(), str::to_owned)),
        };
        self.answer(&command["id"], answer);
    }

    async fn request(&self, command: &Json) -> Result<Result<Json, String>, Error> {
        let (multi, text) = (&self.multi, |key| command[key].as_str().unwrap_or_default());
        let object = self
            .handles
            .borrow()
            .get(text("handle"))
            .map(|it| it.object.clone());
        let object = object.unwrap_or_default();
        let path = format!("{object}.data.{}", text("slot"));
        let value = command["value"].as_str().map_or(Value::Null, Value::from);
        let add = |value: Option<&Value>| {
            (value.and_then(Value::as_f64).unwrap_or_default() + 1.0).into()
        };
        Ok(match text("op") {
            "set" => outcome(multi.set_so_value(&path, value).await?),
            "update" => outcome(multi.update_so_value(&path, add).await?),
            "send" => outcome(multi.so_send(&object, "note", [value]).await?),
            "increment" => Ok(json!(
                multi
                    .increment_so_value(&path, command["by"].as_f64().unwrap())
                    .await?
            )),
            "append" => {
                let max = u32::try_from(command["max"].as_u64().unwrap()).unwrap();
                Ok(json!(multi.append_so_value(&path, value, max).await?))
            }
            "presence" => Ok(json!(multi.set_so_presence(&object, value).await?)),
            "state" => {
                let data = multi.so_data(&object).await?;
                let slots =
                    BTreeMap::from_iter(data.slots.iter().map(|(slot, it)| (slot, show(it))));
                let members = multi.so_presence(&object).await?.members();
                let states = Vec::from_iter(members.iter().map(|it| show(&it.state)));
                Ok(json!({ "version": data.version, "data": slots, "presence": states }))
            }
            "quit" => {
                multi.nc_close().await?;
                // These wait for an event, and not for a future of the client.
                let handles = self.handles.take().into_values();
                for id in handles.filter_map(|it| it.opening) {
                    self.answer(&id, Err("closed".to_owned()));
                }
                Ok(Json::Null)
            }
            other => panic!("{other}"),
        })
    }

    async fn report(self: Rc<Self>, mut events: MultiEvents) {
        while let Some(event) = events.next().await {
            let (object, key, value) = match event {
                MultiEvent::OnStatus(status) if status.complete => {
                    self.say(json!({ "ready": true }));
                    continue;
                }
                MultiEvent::Sync { name, .. } => {
                    for handle in self.handles.borrow_mut().values_mut() {
                        if let Some(id) = handle.opening.take_if(|_| handle.object == name) {
                            self.answer(&id, Ok(Json::Null));
                        }
                    }
                    self.ready.borrow_mut().insert(name);
                    continue;
                }
                MultiEvent::Message { name, args, .. } => (name, "heard", show(&args[0])),
                MultiEvent::SoStatus { name, code, .. } if code.ends_with("Missed") => {
                    (name, "missed", true.into())
                }
                MultiEvent::OnStatus(_)
                | MultiEvent::Server { .. }
                | MultiEvent::SoStatus { .. }
                | MultiEvent::NsStatus { .. }
                | MultiEvent::NetStatus { .. }
                | MultiEvent::Call { .. } => continue,
            };
            for (name, handle) in self.handles.borrow().iter() {
                if handle.object == object && handle.opening.is_none() {
                    self.say(json!({ "handle": name, key: value }));
                }
            }
        }
    }
}

fn outcome(outcome: SoOutcome) -> Result<Json, String> {
    match outcome {
        SoOutcome::Success { .. } => Ok(Json::Null),
        SoOutcome::Reject { .. } => Err("reject".to_owned()),
        SoOutcome::Refused { code } => Err(code),
        SoOutcome::Undecided => Err("SharedObject.Undecided".to_owned()),
        SoOutcome::Unreachable => Err("unreachable".to_owned()),
        SoOutcome::Replaced => Err("replaced".to_owned()),
    }
}
