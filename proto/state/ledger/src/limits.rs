//! Limits of the replicated state. Every origin must have the same, so they are constants:
//! changing a limit changes the meaning of the log.

use model::SlotName;

/// Slots of one object. A room of a few hundred users with some slots each fits.
pub const SLOTS_MAX: usize = 4096;

/// Bytes of one slot's value: a nested object with a few thousand fields.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;

/// Bytes of all slots of one object, names and values: a new subscriber is sent all of them.
pub const OBJECT_BYTES_MAX: usize = 1024 * 1024;

/// Objects in the cluster.
pub const OBJECTS_MAX: usize = 100_000;

/// Objects of one application instance, so that its clients cannot fill the cluster.
pub const INSTANCE_OBJECTS_MAX: usize = 20_000;

/// Bytes of the objects of one application instance, and of requests that wait for their locks.
pub const INSTANCE_BYTES_MAX: usize = TOTAL_BYTES_MAX / 4;

/// Operations of one batch: more than a script sets between two frames.
pub const BATCH_OPS_MAX: usize = 1024;

/// Bytes of one command in its canonical form.
pub const COMMAND_BYTES_MAX: usize = 512 * 1024;

/// Removed slots that an object remembers, so that a returning client can be sent the removals instead of everything. 64 bytes
/// each, with usual names. The oldest are forgotten first.
pub const TOMBSTONES_MAX: usize = 1024;

/// Requests of one session that may be under way. Answers of this many are remembered.
pub const WINDOW: u64 = 64;

/// Sessions of clients that the Raft log remembers, which also bounds the present clients of a cluster. The session that was idle
/// for longest is forgotten first.
pub const SESSIONS_MAX: usize = 200_000;

/// Bytes of the remembered refusals of all sessions: a bit for each operation up to the last that
/// was refused. Without room, a refused batch is remembered without them.
pub const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Entries after which a session is forgotten whose edge was lost, and whose client did not
/// reconnect at another. At ten thousand a second, minutes.
pub const DETACHED_ENTRIES: u64 = 2_000_000;

/// Operations of one entry.
pub const OPERATIONS_MAX: usize = 1024;

/// Verdicts of operations that are remembered for repetitions, of all clients. A client usually has one.
pub const VERDICTS_MAX: usize = 1024 * 1024;

/// AMF values in a list that an append writes. Clients refuse a slot with more.
pub const LIST_VALUES_MAX: usize = 16 * 1024;

/// The nesting depth of such a list. Clients refuse a deeper slot.
pub const LIST_DEPTH_MAX: usize = 32;

/// Clients that are present in one object: less than half of its slots.
pub const PRESENT_MAX: usize = 2_000;

/// Bytes of the presence slots of one object, so that half of the object stays free.
pub const PRESENCE_BYTES_MAX: usize = OBJECT_BYTES_MAX / 2;

/// Messages of one object that an origin keeps for clients that have missed them.
pub const RECALLED_MAX: usize = 4096;

/// Bytes of the messages that are kept of one object. A client that is sent all of them at once stays within its buffer.
pub const RECALLED_BYTES_MAX: usize = 1024 * 1024;

/// Requests that wait for one object's lock. A further request fails.
pub const LOCK_QUEUE_MAX: usize = 256;

/// Removed objects whose last version is remembered, so that a new object of that name starts
/// above it.
pub const OBJECT_TOMBSTONES_MAX: usize = 4096;

/// Streams that may be published at once in the cluster. A further publisher gets `NetStream.Publish.BadName`.
pub const STREAMS_MAX: usize = 100_000;

/// Publishers that wait for one name, or stand by for it. A further publisher gets `NetStream.Publish.BadName`.
pub const CONTENDERS_MAX: usize = 32;

/// Bytes of a publisher's token.
pub const TOKEN_BYTES_MAX: usize = 64;

/// Edges that are registered. Each costs an origin a connection, so there are never many.
pub const EDGES_MAX: usize = 4096;

/// Lost edges whose last life is remembered. For older ones there is a floor, so no lost life is
/// ever registered again.
pub const ENDED_LIVES_MAX: usize = 4096;

/// Bytes of all slots and of all requests that wait for locks, in the cluster: every origin holds
/// them in memory, writes them whenever it saves its state, and sends them to each new origin.
pub const TOTAL_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// Bytes of the requests that wait for one object's lock.
pub const LOCK_QUEUE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Streams without a publisher whose last epoch is remembered. Epochs never go back, remembered or
/// not.
pub const ENDED_STREAMS_MAX: usize = 4096;

/// Epochs that an edge may demand to be exceeded. Above it there is room for more publishes
/// than a log can hold.
pub const EPOCH_ABOVE_MAX: u64 = u64::MAX / 2;

/// Keys and share links that operators have issued, including expired keys: one for each channel of a large service. A further one
/// is refused until some are revoked.
pub const KEYS_MAX: usize = 100_000;

/// Bans in force. A further ban is refused, but kicks still work. A new ban removes those that have ended.
pub const BANS_MAX: usize = 1024;

/// Bytes of one row of a table.
pub const ROW_BYTES_MAX: usize = 64 * 1024;

/// Bytes of all tables in memory. Each stream name that was ever recorded has rows that outlast a deletion, so about half a million
/// names fit. Beyond that, new recordings are not listed, and uploads fail.
pub const TABLES_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Bytes of all tables up to which transactions are accepted. Transactions carry deletions and the settings, which have limits of
/// their own, so a full catalog does not keep an operator from issuing a key or a ban.
pub const TRANSACTED_BYTES_MAX: usize = 4 * TABLES_BYTES_MAX;

/// Transactions whose outcome is remembered. An origin repeats one for 3 s, and a cluster commits far fewer in that time.
pub const TRANSACTIONS_KEPT: usize = 4096;

/// Leases in the cluster: one for each running instance of an application.
pub const LEASES_MAX: usize = 100_000;

/// Leases that one entry acquires, and that it releases. With the longest names they fill half a command.
pub const LEASE_NAMES_MAX: usize = 120;

/// Bytes of a text that an operator has written: a path, or a pattern for paths.
pub const TEXT_BYTES_MAX: usize = 1024;

/// Bytes of a trace context: a W3C traceparent has 55.
pub const TRACE_BYTES_MAX: usize = 64;

/// Bytes of one message between an edge and its origin, which must fit into one gRPC message.
/// Larger ones are split into [parts](PART_BYTES).
pub const MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A part of a split message is closed when it holds this many bytes: large enough that a part
/// costs little, small enough that one that is nearly full has room for the largest item.
pub const PART_BYTES: usize = 1024 * 1024;

/// Bytes of one item that is not split: the state of an object with the names of removed slots, or
/// the changes of one batch, and what encloses them.
pub const ITEM_BYTES_MAX: usize = OBJECT_BYTES_MAX
    + COMMAND_BYTES_MAX
    + (SLOTS_MAX + BATCH_OPS_MAX) * 16
    + TOMBSTONES_MAX * (SlotName::MAX_LEN + 16)
    + 8 * 1024;

/// Parts of the effects of one entry: when an edge is lost, all requests that waited for the locks
/// of its clients are applied, at most everything there is, each with its answer.
pub const APPLIED_PARTS_MAX: usize = 2 * TOTAL_BYTES_MAX / PART_BYTES;

/// Bytes of the objects that an edge is sent when it attaches, roughly. They wait at the origin
/// until the edge reads them. The edge opens the other objects again, some at a time.
pub const ATTACHED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Objects that an edge may hold.
pub const HELD_MAX: usize = 65_536;

/// The limits that [`Answer::Full`](crate::Answer::Full) can name. They are encoded by their
/// place, so a new name goes to the end.
pub const LIMIT_NAMES: [&str; 18] = [
    "a limit",
    "edges",
    "objects",
    "slots of the object",
    "bytes of the value",
    "bytes of the object",
    "bytes of the message",
    "bytes of all objects",
    "operations of the batch",
    "requests waiting for the lock",
    "bytes waiting for the lock",
    "streams",
    "bytes of the token",
    "epochs",
    "homes",
    "objects of the instance",
    "bytes of the instance",
    "presence in the object",
];

const _: () = assert!(PART_BYTES + ITEM_BYTES_MAX + 1024 <= MESSAGE_BYTES_MAX);
const _: () = assert!(VALUE_BYTES_MAX < OBJECT_BYTES_MAX && VALUE_BYTES_MAX < COMMAND_BYTES_MAX);
