//! A client that calls the script of its application, and is called by it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;

use client::{CallId, Connection, Event, Options, Target, Value};
use parking_lot::{Condvar, Mutex};
use tokio::sync::mpsc;

use super::until::SOON;

/// A connected client. It answers every call with its name.
pub struct Caller {
    heard: Arc<Heard>,
    calls: Option<mpsc::UnboundedSender<(String, Vec<Value>)>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Heard {
    lines: Mutex<Vec<String>>,
    grown: Condvar,
}

impl Caller {
    /// Connects to an application such as `rtmp://HOST/chat`, with its name as argument.
    ///
    /// # Panics
    /// The address is invalid.
    #[track_caller]
    pub fn connect(address: &str, name: &str) -> Self {
        let target = Target::connection(address).expect("an address");
        let heard = Arc::<Heard>::default();
        let (calls, orders) = mpsc::unbounded_channel();
        let (said, name) = (heard.clone(), name.to_owned());
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime");
            runtime.block_on(run(&target, name, &said, orders));
        });
        Self {
            heard,
            calls: Some(calls),
            thread: Some(thread),
        }
    }

    /// Calls a method.
    pub fn call(&self, method: &str, args: impl IntoIterator<Item = Value>) {
        if let Some(calls) = &self.calls {
            let _over = calls.send((method.to_owned(), args.into_iter().collect()));
        }
    }

    /// What has happened, as lines: `connected`, `joined "amy"` for a call, `say = 5` for a result, `say failed: WHY`,
    /// `closed: WHY`.
    pub fn heard(&self) -> Vec<String> {
        let heard = self.heard.lines.lock();
        heard.clone()
    }

    /// Waits until this is the newest line. It does not poll, so the wait can be measured.
    ///
    /// # Panics
    /// The line does not come in time.
    #[track_caller]
    pub fn until_last(&self, line: &str) {
        let is_missing = |lines: &mut Vec<String>| lines.last().is_none_or(|last| last != line);
        let mut lines = self.heard.lines.lock();
        (self.heard.grown).wait_while_for(&mut lines, is_missing, SOON);
        assert_eq!(lines.last().map(String::as_str), Some(line));
    }

    /// Whether a line was heard.
    pub fn has(&self, line: &str) -> bool {
        self.heard().iter().any(|heard| heard == line)
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.calls = None;
        if let Some(thread) = self.thread.take() {
            let _panicked = thread.join();
        }
    }
}

async fn run(
    target: &Target,
    name: String,
    heard: &Heard,
    mut orders: mpsc::UnboundedReceiver<(String, Vec<Value>)>,
) {
    let hear = |line: String| {
        let mut lines = heard.lines.lock();
        lines.push(line);
        heard.grown.notify_all();
    };
    let options = Options::player().with_args([Value::from(name.as_str())]);
    let mut connection = match Connection::open(target, &options).await {
        Ok(connection) => connection,
        Err(error) => return hear(format!("not connected: {error}")),
    };
    hear("connected".into());
    let mut open: BTreeMap<CallId, String> = BTreeMap::new();
    loop {
        let event = tokio::select! {
            event = connection.next_event() => event,
            order = orders.recv() => {
                let Some((method, args)) = order else {
                    let _closed = connection.close().await;
                    return;
                };
                match connection.session().call(&method, args) {
                    Ok(call) => drop(open.insert(call, method)),
                    Err(error) => hear(format!("{method} failed: {error}")),
                }
                continue;
            }
        };
        let mut of = |call: &CallId| open.remove(call).unwrap_or_default();
        match event {
            Ok((Event::Result { call, value }, _)) => {
                hear(format!("{} = {}", of(&call), show(&value)));
            }
            Ok((Event::Failed { call, status }, _)) => {
                hear(format!("{} failed: {}", of(&call), status.description));
            }
            Ok((
                Event::Call {
                    request,
                    name: method,
                    args,
                },
                _,
            )) => {
                let args: String = args.iter().map(|arg| format!(" {}", show(arg))).collect();
                hear(format!("{method}{args}"));
                if let Some(request) = request {
                    let answer = Value::from(name.as_str());
                    let _over = connection.session().answer(request, Ok(answer));
                }
            }
            Ok(_) => {}
            Err(error) => return hear(format!("closed: {error}")),
        }
    }
}

/// A value as people write it.
fn show(value: &Value) -> String {
    match (value.as_f64(), value.as_str()) {
        (Some(number), _) => number.to_string(),
        (_, Some(text)) => format!("{text:?}"),
        _ => format!("{value:?}"),
    }
}
