//! The reference of limits, from the values and doc comments of constants.
//!
//! The crates have several hundred limits, and most of them are internal. The page has those that a user can reach.

use std::time::Duration;

use syn::{Attribute, BinOp, Expr, ExprLit, Ident, ImplItem, Item, Lit};

use super::definitions::comment;
use super::markdown::table;
use super::read;

const INTRODUCTION: &str = "\
# Limits

The limits on this page are fixed. The [configuration](configuration.md#edge-limits) has the limits that you can change. When a client
exceeds a limit, the description of its status names the limit, and the edge logs the same message.

";

/// Sections that are the part "For operators" of a module's comment.
const ESSAYS: [(&str, &str); 2] = [
    ("The memory budget", "node/src/budget.rs"),
    (
        "The reserve for encoders",
        "edge/transport/src/permits/reserve.rs",
    ),
];

/// A heading, a sentence for all its limits, and lines with a source file and the names of its constants.
const TOPICS: [[&str; 3]; 9] = [
    [
        "Clients",
        "These limits apply to encoders and players.",
        "proto/wire/rtmp/src/limits.rs MESSAGE_MAX
        proto/wire/session/src/limits.rs COMMAND_BYTES_MAX WAITING_MESSAGES_MAX WAITING_BYTES_MAX STREAMS_MAX OPEN_CALLS_MAX
        proto/wire/session/src/limits.rs EARLY_MEDIA_BYTES PLAYLIST_MAX
        edge/config/src/limits.rs STRANGERS_BYTES STRANGER_FLOWS_BYTES OUTBOX_HIGH_WATER OUTBOX_MAX WRITE_STALL GROUPS_PER_CLIENT
        edge/access/src/tokens.rs TOKEN_MAX
        proto/state/ledger/src/limits.rs STREAMS_MAX CONTENDERS_MAX
        proto/streams/relay/src/overflow.rs MEDIA_BYTES
        edge/session/src/srt/playing.rs UNACKNOWLEDGED_MAX
        edge/session/src/srt/calls.rs DERIVATIONS_PER_SECOND
        edge/session/src/webrtc.rs WAITING_PER_ADDRESS
        edge/webrtc/src/offer.rs OFFER_BYTES_MAX
        edge/webrtc/src/peer/negotiation.rs KEPT_PACKETS",
    ],
    [
        "HTTP",
        "These limits apply to pages, HLS, FLV and downloads.",
        "edge/config/src/limits.rs HTTP_QUERY_MAX HTTP_REQUESTS_PER_CONNECTION ABSENT_STREAMS_MAX
        node/src/limits.rs HTTP_HEAD HTTP2_STREAMS_PUBLIC HTTP2_STREAMS_INTERNAL HTTP_IDLE_PUBLIC
        edge/http/src/routes.rs SAID_MAX",
    ],
    [
        "Shared objects",
        "A request beyond one of these limits gets `SharedObject.ObjectCreationFailed`, unless the row says otherwise. That status \
        has no description. The description arrives on the `NetConnection`, in a second status with the level `warning`.",
        "proto/wire/session/src/limits.rs OBJECT_ASK_BYTES_MAX OBJECT_ASK_EVENTS_MAX OBJECT_VALUE_BYTES_MAX OBJECT_VALUES_MAX
        proto/wire/session/src/limits.rs OBJECT_VALUE_DEPTH_MAX OBJECTS_PER_CLIENT_MAX
        proto/wire/session/src/room.rs ITEM_BYTES_MAX STATE_BYTES_MAX
        proto/state/ledger/src/limits.rs SLOTS_MAX OBJECT_BYTES_MAX PRESENT_MAX PRESENCE_BYTES_MAX INSTANCE_OBJECTS_MAX INSTANCE_BYTES_MAX
        proto/state/ledger/src/limits.rs OBJECTS_MAX TOTAL_BYTES_MAX LOCK_QUEUE_MAX LOCK_QUEUE_BYTES_MAX
        proto/state/ledger/src/replica/limits.rs OPERATION_BYTES_MAX",
    ],
    [
        "Chat",
        "Rates count at each edge. A writer who exceeds one gets `Chat.TooFast`.",
        "proto/control/chat/src/limits.rs TEXT_MAX NAME_MAX OPTION_MAX OPTIONS_MAX POLLS_MAX LINES_SHOWN LINES_KEPT SAVED_BYTES_MAX BLOCKS_MAX
        proto/control/chat/src/limits.rs SLOW_MAX WRITER_RATE ADDRESS_LINE_RATE ADDRESS_VOTE_RATE LINE_RATE",
    ],
    [
        "Scripts",
        "The time, memory and disk space of scripts are [settings](configuration.md) in `apps`. A `RangeError` of a limit is logged \
        even if the script catches it.",
        "origin/script/src/limits.rs ACTIONS_MAX EVENT_BYTES_MAX ACTION_BYTES_MAX CONNECT_BYTES_MAX BROADCAST_BYTES_MAX NAME_MAX
        origin/script/src/limits.rs SETTING_MAX PENDING_BYTES_MAX DURABLE_APPLICATION_MAX DURABLE_CLIENT_MAX
        proto/state/settings/src/durable.rs CLUSTER_BYTES_MAX
        origin/script/src/limits.rs LINE_MAX TIMERS_MAX FILES_MAX READ_MAX SOURCE_MAX SCRIPT_FILES_MAX SCRIPT_BYTES_MAX
        origin/config/src/limits.rs APPS_SENDING APPS_SENDING_TIMEOUT APP_WAITING APP_ARRIVING APP_RESPONSES APPS_WAITING
        origin/config/src/limits.rs APP_WAITING_ALWAYS APP_REQUESTS APP_SOCKETS
        origin/apps/src/outside/web.rs RESPONSE_MAX
        origin/apps/src/outside/groups.rs GROUPS_MAX
        edge/cluster/src/apps/table.rs ENTERING_BYTES EXCESS_MAX
        proto/control/access/src/gate/script.rs OWNERS_MAX
        edge/access/src/rooms.rs VISITS_MAX",
    ],
    [
        "Jobs",
        "Restreams, cameras, qualities and fallbacks run as jobs.",
        "proto/control/jobs/src/limits.rs RULES_MAX JOBS_MAX TRIALS_PER_ADDRESS TRIALS_PER_RULE TRIALS_PER_WORKER URL_MAX LIST_MAX
        proto/control/jobs/src/memory.rs LARGEST
        proto/control/jobs/src/hls/limits.rs PLAYLIST_BYTES_MAX SEGMENTS_MAX SEGMENT_BYTES_MAX",
    ],
    [
        "Admin API",
        "The [routes](api.md) name further limits of their own.",
        "proto/control/api/src/routes.rs BODY_MAX FILES_MAX
        proto/control/api/src/input/queries.rs PAGE_DEFAULT PAGE_MAX
        proto/control/api/src/state.rs VALUE_BYTES_MAX
        node/src/limits.rs ADMIN_GUESS_BURST ADMIN_GUESS_INTERVAL",
    ],
    [
        "Logs and metrics",
        "These limits keep a flood of clients from filling the log or the metrics.",
        "node/src/log_limit.rs PER_ADDRESS PER_STATEMENT
        edge/session/src/client/requests.rs LIMITS_LOGGED
        node/src/problems/output.rs SUBJECTS_MAX
        origin/apps/src/journal.rs LINES_MAX
        proto/control/problems/src/journal.rs EVENTS_MAX",
    ],
    [
        "What grows with time",
        "Recordings grow until the disk is full, or up to `record.max_size`, unless `record.max_age` is set. Selvage never deletes backups, \
        files of scripts, or the files in `record.files.folder`. Everything else that a cluster keeps has a bound.",
        "proto/state/ledger/src/limits.rs TABLES_BYTES_MAX TRANSACTED_BYTES_MAX KEYS_MAX BANS_MAX
        proto/state/member/src/limits.rs SHARE_PARTS PROGRAM_BYTES
        proto/state/settings/src/channel.rs CHANNELS_MAX
        proto/state/settings/src/link.rs LINKS_MAX EXPIRED_SECONDS
        proto/state/settings/src/poster.rs TOTAL_BYTES_MAX
        proto/state/settings/src/deployment.rs TOTAL_BYTES_MAX
        proto/state/settings/src/broadcast.rs KEPT_MS
        proto/control/audience/src/limits.rs BROADCASTS_MAX BYTES_MAX HISTORY_SECONDS
        origin/config/src/limits.rs STREAMS_LISTED SEGMENTS_LISTED
        proto/state/ledger/src/limits.rs RECALLED_MAX RECALLED_BYTES_MAX TOMBSTONES_MAX OBJECT_TOMBSTONES_MAX ENDED_STREAMS_MAX
        proto/state/ledger/src/limits.rs ENDED_LIVES_MAX SESSIONS_MAX
        proto/state/consensus/src/limits.rs REMOVED_MAX",
    ],
];

pub(super) fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (heading, file) in ESSAYS {
        let source = read(file);
        let (_, essay) = source.split_once("//! # For operators\n").unwrap();
        let lines = essay.lines().map_while(|it| it.strip_prefix("//!"));
        let lines = Vec::from_iter(lines.map(|it| it.strip_prefix(' ').unwrap_or(it)));
        page += &format!("## {heading}\n{}\n\n", lines.join("\n"));
    }
    for [heading, about, files] in TOPICS {
        page += &format!("## {heading}\n\n{about}\n\n");
        let rows = files.lines().flat_map(|line| {
            let mut words = line.split_whitespace();
            let file = Constants::read(words.next().unwrap());
            words.map(move |name| file.row(name))
        });
        page += &table(["constant", "value", "meaning"], rows);
    }
    page
}

/// The constants of one source file. They are evaluated from the source, because many of them are private.
struct Constants(Vec<Constant>);

struct Constant {
    name: Ident,
    attrs: Vec<Attribute>,
    expr: Expr,
}

impl Constants {
    fn read(file: &str) -> Self {
        let mut all = Vec::new();
        let mut add = |name, attrs, expr| all.push(Constant { name, attrs, expr });
        for item in syn::parse_file(&read(file)).unwrap().items {
            if let Item::Const(it) = item {
                add(it.ident, it.attrs, *it.expr);
            } else if let Item::Impl(block) = item {
                for item in block.items {
                    if let ImplItem::Const(it) = item {
                        add(it.ident, it.attrs, it.expr);
                    }
                }
            }
        }
        Self(all)
    }

    fn find(&self, name: &str) -> &Constant {
        let found = self.0.iter().find(|it| it.name == name);
        found.unwrap_or_else(|| panic!("the constant {name} has moved"))
    }

    fn row(&self, name: &str) -> [String; 3] {
        let constant = self.find(name);
        // Links to other items lead nowhere outside rustdoc.
        let meaning = comment(&constant.attrs)
            .replace("[`", "`")
            .replace("`]", "`");
        let value = if let Expr::Call(call) = &constant.expr {
            let arguments = Vec::from_iter(call.args.iter().map(|it| self.number(it)));
            match (path_of(&call.func).last().unwrap().as_str(), &arguments[..]) {
                ("from_secs", &[seconds]) => time(Duration::from_secs(seconds)),
                ("Size", &[width, height]) => format!("{width} × {height}"),
                (other, _) => panic!("add the function {other} here"),
            }
        } else {
            with_unit(self.number(&constant.expr), name, &meaning)
        };
        [format!("`{name}`"), value, meaning]
    }

    fn number(&self, expression: &Expr) -> u64 {
        if let Expr::Lit(ExprLit {
            lit: Lit::Int(number),
            ..
        }) = expression
        {
            return number.base10_parse().unwrap();
        }
        if let Expr::Binary(it) = expression {
            let (left, right) = (self.number(&it.left), self.number(&it.right));
            return if matches!(it.op, BinOp::Mul(_)) {
                left * right
            } else if matches!(it.op, BinOp::Div(_)) {
                left / right
            } else {
                assert!(matches!(it.op, BinOp::Shl(_)), "add this operator here");
                left << right
            };
        }
        match &path_of(expression)[..] {
            [name] => self.number(&self.find(name).expr),
            [package, module, name] => {
                let group = match package.as_str() {
                    "ledger" => "state",
                    "session" | "rtmp" => "wire",
                    other => panic!("add the folder of the crate {other} here"),
                };
                let other = Self::read(&format!("proto/{group}/{package}/src/{module}.rs"));
                other.number(&other.find(name).expr)
            }
            other => panic!("add the path {other:?} here"),
        }
    }
}

fn path_of(expression: &Expr) -> Vec<String> {
    let Expr::Path(it) = expression else {
        panic!("add this kind of expression here");
    };
    let segments = it.path.segments.iter();
    segments.map(|it| it.ident.to_string()).collect()
}

/// The types of the constants do not say what they count, but their names or the first word of their comments do.
fn with_unit(number: u64, name: &str, meaning: &str) -> String {
    if name.ends_with("_MS") {
        time(Duration::from_millis(number))
    } else if name.ends_with("_SECONDS") {
        time(Duration::from_secs(number))
    } else if meaning.starts_with("Bytes") {
        let units = [(30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "bytes")];
        let whole = units.iter().find(|it| number.trailing_zeros() >= it.0);
        let (shift, unit) = whole.unwrap();
        format!("{} {unit}", grouped(number >> shift))
    } else {
        grouped(number)
    }
}

fn time(time: Duration) -> String {
    const DAY_SECONDS: u64 = 86_400;
    match time.as_secs() {
        seconds if seconds > DAY_SECONDS => format!("{} days", seconds / DAY_SECONDS),
        _ => format!("{} s", time.as_secs_f64()),
    }
}

fn grouped(number: u64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1000),
    }
}
