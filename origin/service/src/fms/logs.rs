//! Live logs: consoles play `logs/application/APP/INSTANCE`, and get what the script of that instance says.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, UNIX_EPOCH};

use amf::Value;
use fabric::v1::AppLine;
use model::{AppInstance, StreamKey};
use rtmp::{Message, MessageKind, StreamId};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::arguments::instance;
use super::info::{Info, date};
use super::statistics::Cluster;

/// How often the origins are asked for new lines.
const EVERY: Duration = Duration::from_millis(500);

/// Lines in front of a console that does not read.
const QUEUE: usize = 64;

/// The logs that a console plays.
pub(super) struct Logs {
    cluster: Cluster,
    sink: mpsc::Sender<(StreamId, AppLine)>,
    lines: mpsc::Receiver<(StreamId, AppLine)>,
    followed: HashMap<StreamId, AbortHandle>,
}

impl Drop for Logs {
    fn drop(&mut self) {
        self.followed.values().for_each(AbortHandle::abort);
    }
}

impl Logs {
    pub(super) fn new(cluster: Cluster) -> Self {
        let (sink, lines) = mpsc::channel(QUEUE);
        Self {
            cluster,
            sink,
            lines,
            followed: HashMap::new(),
        }
    }

    /// Begins to send the lines of an instance as this stream: all that are kept, or only new ones.
    pub(super) fn follow(&mut self, stream: StreamId, at: &AppInstance, is_live: bool) {
        let follow = follow(
            self.cluster.clone(),
            at.to_string(),
            is_live,
            (stream, self.sink.clone()),
        );
        let task = node::task::spawn(follow).abort_handle();
        if let Some(before) = self.followed.insert(stream, task) {
            before.abort();
        }
    }

    pub(super) fn leave(&mut self, stream: StreamId) {
        if let Some(task) = self.followed.remove(&stream) {
            task.abort();
        }
    }

    /// The next line, as a message for its stream. Cancel safe.
    pub(super) async fn next(&mut self) -> Message {
        loop {
            // This has a sender, too, so the queue never ends.
            if let Some((stream, line)) = self.lines.recv().await
                && self.followed.contains_key(&stream)
            {
                return message(stream, &line);
            }
        }
    }
}

/// The instance whose log a stream is.
pub(super) fn instance_of(key: &StreamKey) -> Option<Result<AppInstance, Info>> {
    let path = key.path();
    let (_, name) = path.split_once('/')?;
    Some(instance(name.strip_prefix("logs/application/")?))
}

async fn follow(
    cluster: Cluster,
    instance: String,
    is_live: bool,
    (stream, sink): (StreamId, mpsc::Sender<(StreamId, AppLine)>),
) {
    let mut last = BTreeMap::new();
    let mut is_wanted = !is_live;
    loop {
        let mut lines = cluster.lines(&mut last).await;
        lines.retain(|line| is_wanted && line.instance == instance);
        lines.sort_by_key(|line| line.at_ms);
        for line in lines {
            if sink.send((stream, line)).await.is_err() {
                return;
            }
        }
        is_wanted = true;
        tokio::time::sleep(EVERY).await;
    }
}

fn message(stream: StreamId, line: &AppLine) -> Message {
    let level = if line.failure { "error" } else { "status" };
    let info = Value::object([
        ("time", date(UNIX_EPOCH + Duration::from_millis(line.at_ms))),
        ("level", level.into()),
        ("code", "".into()),
        ("description", line.text.as_str().into()),
    ]);
    let payload = amf::amf0::write_all(&["onLog".into(), info]);
    Message {
        kind: MessageKind::DataAmf0,
        stream,
        time: 0,
        payload: payload.unwrap_or_default(),
    }
}
