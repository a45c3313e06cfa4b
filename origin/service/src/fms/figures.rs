//! The figures of answers, under the names that Flash Media Server gives them. Collectors skip an answer that lacks a field, so
//! what does not apply to Selvage, or is not measured, is 0.
//!
//! `msg_dropped` counts frames that slow viewers have skipped, without those that expire in an RTMFP flow. `reads` and `writes` count
//! system calls on TCP sockets. `cores` lists the edges that have clients of the application.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use amf::Value;
use fabric::v1::stream_figures::Role;
use fabric::v1::{ClientFigures, InstanceFigures, ScriptFigures, StreamFigures, Traffic};
use recording::Timeline;

use super::info::date;
use super::statistics::{Since, Statistics, covers};

/// Names and values.
pub(super) type Pairs = Vec<(&'static str, Value)>;

/// A count as a value.
#[allow(clippy::cast_precision_loss, reason = "AMF has no other numbers")]
pub(super) fn count(number: impl TryInto<u64>) -> Value {
    Value::Number(number.try_into().unwrap_or(u64::MAX) as f64)
}

pub(super) fn time(millis: u64) -> Value {
    date(UNIX_EPOCH + Duration::from_millis(millis))
}

/// Seconds since a time.
fn age(millis: u64) -> Value {
    let since = SystemTime::now().duration_since(UNIX_EPOCH + Duration::from_millis(millis));
    count(since.unwrap_or_default().as_secs())
}

/// Fields that are always 0.
fn zeros(names: &'static str) -> impl Iterator<Item = (&'static str, Value)> {
    names.split_whitespace().map(|name| (name, count(0_u64)))
}

/// No client connects through a server of another cluster, to a service or to a debugger, and no SWF file is verified. The
/// others are not measured.
const ZERO_CONNECTIONS: &str = "virtual_connects service_connects service_requests admin_connects debug_connects
    swf_verification_attempts swf_verification_exceptions swf_verification_failures swf_verification_unsupported_rejects
    swf_verification_matches swf_verification_remote_misses server_bytes_in server_bytes_out";

/// What tunnels carry counts as `bytes_in` and `bytes_out`.
const ZERO_TUNNELS: &str =
    "tunnel_bytes_in tunnel_bytes_out tunnel_requests tunnel_responses tunnel_idle_requests
    tunnel_idle_responses";

/// Edges ask origins for peers, never each other.
const ZERO_REMOTE: &str =
    "rtmfp_remote_redirect_requests rtmfp_remote_forwards rtmfp_remote_forward_requests";

/// Lookups belong to no application.
const ZERO_LOOKUPS: &str =
    "rtmfp_lookups rtmfp_remote_lookups rtmfp_remote_lookup_requests rtmfp_redirects
    rtmfp_remote_redirects rtmfp_forwards rtmfp_lookups_denied";

/// `getServerStats`.
pub(super) fn server(statistics: &Statistics, since: &Since) -> Value {
    let mut pairs = Pairs::new();
    if let Some(began) = statistics.began() {
        let began = Duration::try_from_secs_f64(began).unwrap_or_default();
        let began = u64::try_from(began.as_millis()).unwrap_or_default();
        pairs.extend([
            ("launchTime", time(began)),
            ("uptime", age(began)),
            // Earlier releases of Flash Media Server call it so.
            ("up_time", age(began)),
        ]);
    }
    let machines = statistics.machines();
    let cpus: u32 = machines.values().map(|machine| machine.cpus).sum();
    let memory: u64 = machines.values().map(|machine| machine.memory).sum();
    let used = statistics.sum("process_resident_memory_bytes", "");
    let share = |used: f64, of: f64| Value::Number((100.0 * used / of.max(1.0)).round());
    pairs.push(("cpus", count(cpus)));
    pairs.push(("cpu_Usage", share(since.cpus(), f64::from(cpus))));
    pairs.push((
        "num_cores",
        count(statistics.edges.len() + statistics.origins.len()),
    ));
    let known = count(memory).as_f64().filter(|memory| *memory > 0.0);
    pairs.push(("memory_Usage", share(used, known.unwrap_or(f64::INFINITY))));
    pairs.push(("physical_Mem", Value::Number(used)));
    pairs.push(("io", io(statistics, since)));
    pairs.push(("msg_cache", messages(statistics)));
    pairs.extend(zeros("server_bytes_in server_bytes_out"));
    Value::object(pairs)
}

/// `getIOStats`.
pub(super) fn io(statistics: &Statistics, since: &Since) -> Value {
    let totals = Totals::of(statistics.instances().map(|(_, figures)| figures));
    let (bw_in, bw_out) = since.speed("");
    let total = |name, label| Value::Number(statistics.sum(name, label));
    let connects = |label| total("selvage_connections_total", label);
    let introductions = |what| total("selvage_rtmfp_introductions_total", what);
    let http = connects("protocol=\"http").as_f64().unwrap_or_default();
    let all = connects("").as_f64().unwrap_or_default();
    let rtmfp = connects("\"rtmfp\"");
    let rtmp = all - http - rtmfp.as_f64().unwrap_or_default();
    let mut pairs = vec![
        ("msg_in", count(totals.traffic.messages_in)),
        ("msg_out", count(totals.traffic.messages_out)),
        ("msg_dropped", count(totals.traffic.messages_dropped)),
        (
            "bytes_in",
            total("selvage_client_bytes_total", "direction=\"in\""),
        ),
        (
            "bytes_out",
            total("selvage_client_bytes_total", "direction=\"out\""),
        ),
        ("reads", count(totals.traffic.reads)),
        ("writes", count(totals.traffic.writes)),
        ("bw_in", Value::Number(bw_in)),
        ("bw_out", Value::Number(bw_out)),
    ];
    pairs.extend(totals.connections());
    pairs.extend([
        ("rtmp_connects", Value::Number(rtmp)),
        ("rtmfp_connects", rtmfp),
        ("group_connects", count(statistics.edges.len())),
        ("total_threads", total("process_threads", "")),
        // How many processors the threads keep busy.
        ("working_threads", Value::Number(since.cpus().ceil())),
        ("rtmfp_lookups", introductions("\"lookup\"")),
        ("rtmfp_remote_lookups", introductions("\"elsewhere\"")),
        (
            "rtmfp_remote_lookup_requests",
            total("selvage_rtmfp_lookup_seconds_count", ""),
        ),
        ("rtmfp_redirects", introductions("\"here\"")),
        ("rtmfp_remote_redirects", introductions("\"elsewhere\"")),
        ("rtmfp_forwards", introductions("\"forwarded\"")),
        ("rtmfp_lookups_denied", introductions("\"refused\"")),
    ]);
    pairs.extend(zeros(ZERO_REMOTE).chain(zeros(ZERO_TUNNELS)));
    Value::object(pairs)
}

/// `getAppStats` and `getInstanceStats`, of these instances. `None` if no client was there, no script runs, and the scope is no
/// application with a script.
pub(super) fn instances(statistics: &Statistics, since: &Since, scope: &str) -> Option<Pairs> {
    let found = || {
        let all = statistics.instances();
        all.filter(|(instance, _)| covers(scope, instance))
    };
    let began = found().map(|(_, figures)| figures.since_ms).min();
    let mut apps = statistics.origins.iter().flat_map(|origin| &origin.apps);
    let is_app = scope.is_empty() || apps.any(|app| scope.strip_suffix('/') == Some(&app.name));
    if began.is_none()
        && !is_app
        && !statistics
            .scripts()
            .any(|instance| covers(scope, &instance))
    {
        return None;
    }
    let totals = Totals::of(found().map(|(_, figures)| figures));
    let (bw_in, bw_out) = since.speed(scope);
    let mut pairs = vec![
        ("accepted", count(totals.accepted)),
        ("rejected", count(totals.rejected)),
        ("bw_in", Value::Number(bw_in)),
        ("bw_out", Value::Number(bw_out)),
    ];
    pairs.extend(totals.connections());
    pairs.extend(traffic(&totals.traffic));
    let began = began.unwrap_or_else(node::clock::now_ms);
    pairs.extend([("launch_time", time(began)), ("up_time", age(began))]);
    let has_clients = |it: &InstanceFigures| {
        let path = it
            .at
            .as_ref()
            .map(|at| format!("{}/{}", at.app, at.instance));
        it.accepted > it.left && path.is_some_and(|path| covers(scope, &path))
    };
    let edges = statistics.edges.iter().zip(0_u64..);
    let edges = edges.filter(|(edge, _)| edge.instances.iter().any(has_clients));
    let cores = edges.clone().map(|(edge, number)| {
        let pid = edge.machine.as_ref().map_or(0, |machine| machine.pid);
        Value::object([("pid", count(pid)), ("core_id", count(number))])
    });
    pairs.extend([
        ("group_connects", count(edges.count())),
        ("cores", Value::array(cores)),
    ]);
    pairs.extend(zeros(ZERO_LOOKUPS).chain(zeros(ZERO_REMOTE)));
    Some(pairs)
}

fn traffic(traffic: &Traffic) -> Pairs {
    vec![
        ("msg_in", count(traffic.messages_in)),
        ("msg_out", count(traffic.messages_out)),
        ("msg_dropped", count(traffic.messages_dropped)),
        ("bytes_in", count(traffic.bytes_in)),
        ("bytes_out", count(traffic.bytes_out)),
    ]
}

/// `getEdgeConnectionStats`, of the clients of an instance at one edge.
pub(super) fn edge(clients: &[ClientFigures]) -> Value {
    let mut totals = Totals::default();
    clients.iter().for_each(|client| totals.add(client.traffic));
    let since = clients.iter().map(|client| client.since_ms).min();
    let mut pairs = traffic(&totals.traffic);
    pairs.push(("connect_time", time(since.unwrap_or_default())));
    pairs.push(("members_count", count(clients.len())));
    Value::object(pairs)
}

/// `getSharedObjectStats`.
pub(super) fn object(version: u32, slots: usize, clients: usize) -> Value {
    let known = [
        ("version", count(version)),
        ("num_properties", count(slots)),
        ("connected", count(clients)),
        // As `SharedObject.resyncDepth`: there is no fixed depth.
        ("resync_depth", Value::Number(-1.0)),
    ];
    Value::object(
        known
            .into_iter()
            .chain(zeros("msg_in msg_out total_connects total_disconnects")),
    )
}

/// `getRecordedStreamStats`.
pub(super) fn recording(timeline: &Timeline) -> Option<Value> {
    let last = timeline.entries().last()?.segment;
    let known = [
        ("size", count(timeline.bytes())),
        ("length", count(timeline.duration_ms() / 1000)),
        ("modified_time", time(last.wall_ms + last.duration_ms)),
    ];
    let cache = zeros("cache_bytes cache_segments cache_hits cache_misses");
    Some(Value::object(known.into_iter().chain(cache)))
}

/// `getScriptStats`.
pub(super) fn script(script: &ScriptFigures) -> Value {
    #[allow(clippy::cast_precision_loss, reason = "a time is no exact number")]
    let seconds = |micros: u64| Value::Number(micros as f64 / 1e6);
    Value::object([
        ("time_high_water_mark", seconds(script.longest_us)),
        ("queue_size", count(script.waiting)),
        ("total_processed", count(script.handled)),
        ("queue_high_water_mark", count(script.waiting_most)),
        ("total_process_time", seconds(script.busy_us)),
    ])
}

/// `getMsgCacheStats`: the bytes of frames that edges and origins keep for players.
pub(super) fn messages(statistics: &Statistics) -> Value {
    let edges = statistics.sum("selvage_backlog_bytes", "");
    let size = edges + statistics.sum("selvage_origin_backlog_bytes", "");
    let pool = |size: f64| {
        let sizes = ["size", "global_size"].map(|name| (name, Value::Number(size)));
        let others =
            zeros("thread_size reused allocated released relocated bulk_allocated bulk_released");
        Value::object(sizes.into_iter().chain(others))
    };
    let known = [
        ("size", Value::Number(size)),
        (
            "thread_count",
            Value::Number(statistics.sum("process_threads", "")),
        ),
        ("units", pool(0.0)),
        ("bytes", pool(size)),
    ];
    Value::object(known.into_iter().chain(zeros("allocated reused")))
}

/// How many instances have had clients, and how many have none any more.
pub(super) fn loaded(statistics: &Statistics, scope: &str) -> Pairs {
    let mut connected = BTreeMap::<String, u64>::new();
    for (path, figures) in statistics.instances() {
        if covers(scope, &path) {
            *connected.entry(path).or_default() += figures.accepted.saturating_sub(figures.left);
        }
    }
    let empty = connected.values().filter(|clients| **clients == 0).count();
    vec![
        ("total_instances_loaded", count(connected.len())),
        ("total_instances_unloaded", count(empty)),
    ]
}

/// Sums over instances and edges.
#[derive(Default)]
struct Totals {
    accepted: u64,
    rejected: u64,
    left: u64,
    traffic: Traffic,
}

impl Totals {
    fn of<'a>(all: impl Iterator<Item = &'a InstanceFigures>) -> Self {
        let mut sum = Self::default();
        for figures in all {
            sum.accepted += figures.accepted;
            sum.rejected += figures.rejected;
            sum.left += figures.left;
            sum.add(figures.traffic);
        }
        sum
    }

    fn add(&mut self, more: Option<Traffic>) {
        let (sum, more) = (&mut self.traffic, more.unwrap_or_default());
        sum.bytes_in += more.bytes_in;
        sum.bytes_out += more.bytes_out;
        sum.messages_in += more.messages_in;
        sum.messages_out += more.messages_out;
        sum.messages_dropped += more.messages_dropped;
        sum.reads += more.reads;
        sum.writes += more.writes;
    }

    fn connections(&self) -> Pairs {
        let connected = self.accepted.saturating_sub(self.left);
        let known = [
            ("total_connects", count(self.accepted)),
            ("total_disconnects", count(self.left)),
            ("connected", count(connected)),
            ("normal_connects", count(connected)),
        ];
        known.into_iter().chain(zeros(ZERO_CONNECTIONS)).collect()
    }
}

/// `getUserStats`.
pub(super) fn user(client: &ClientFigures) -> Value {
    let streams = client.streams.iter().map(|stream| count(stream.id));
    // Media is not queued for a client; only encoded bytes wait for its socket.
    let queue = zeros("total_queues audio video other").chain([("bytes", count(client.queued))]);
    let access = |folders: &Option<String>| Value::from(folders.as_deref().unwrap_or("/"));
    let mut pairs = traffic(&client.traffic.unwrap_or_default());
    pairs.extend([
        ("connect_time", time(client.since_ms)),
        ("msg_queue", Value::object(queue)),
        ("virtual_key", "".into()),
        ("read_access", access(&client.read_access)),
        ("write_access", access(&client.write_access)),
        ("protocol", client.protocol.as_str().into()),
        ("address", client.address.as_str().into()),
        ("agent", client.agent.as_str().into()),
        ("referrer", client.referrer.as_str().into()),
        ("stream_ids", Value::array(streams)),
    ]);
    Value::object(pairs)
}

/// Identifies a stream of a client: numbers of streams are not unique.
pub(super) fn stream_id(client: &ClientFigures, stream: &StreamFigures) -> String {
    format!("{}:{}", client.id, stream.id)
}

/// An entry of `getNetStreamStats`.
pub(super) fn stream(client: &ClientFigures, stream: &StreamFigures) -> Value {
    let kind = match stream.role() {
        Role::Publishing => "publishing",
        Role::Playing => "playing live",
        Role::PlayingRecorded => "playing recorded",
    };
    Value::object([
        ("stream_id", stream_id(client, stream).into()),
        ("name", stream.name.as_str().into()),
        ("type", kind.into()),
        ("client", client.id.as_str().into()),
        ("time", time(stream.since_ms)),
    ])
}
