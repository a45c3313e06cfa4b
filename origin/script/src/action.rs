//! What a script wants.

use amf::Value;

use crate::Failure;
use crate::limits::{PENDING_COST, TASK_COST};

/// What a script wants. Clients, objects and the like have the numbers that events gave them, or that the script's side
/// has chosen.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// `trace()`.
    Trace(String),
    /// Something of the API does nothing here.
    Warn(String),
    /// The script has failed. It goes on with the next event, unless the failure says otherwise.
    Failed(Failure),
    /// Accepts a client.
    Accept {
        /// The client.
        client: u64,
        /// Folders of shared objects that it may read, separated by semicolons.
        read: String,
        /// Those that it may write.
        write: String,
    },
    /// Rejects a client.
    Reject {
        /// The client.
        client: u64,
        /// For people.
        description: String,
        /// What the client gets as `info.application`.
        application: Value,
    },
    /// Sends a client to another address.
    Redirect {
        /// The client.
        client: u64,
        /// The address.
        address: String,
        /// For people.
        description: String,
        /// See [`Action::Reject`].
        application: Value,
    },
    /// Changes what a client may do with shared objects; see [`Action::Accept`].
    Access {
        /// The client.
        client: u64,
        /// Folders that it may read.
        read: String,
        /// Folders that it may write.
        write: String,
    },
    /// Limits the media that a client is sent.
    Limit {
        /// The client.
        client: u64,
        /// Bytes a second.
        bytes: u64,
    },
    /// Closes a client's connection.
    Disconnect {
        /// The client.
        client: u64,
    },
    /// Calls a method of a client.
    Call {
        /// The client.
        client: u64,
        /// The number of the response, [`Event::Answer`](crate::Event::Answer); 0 if none is expected.
        call: u32,
        /// The method.
        method: String,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// Calls a method of all accepted clients, without a response.
    Broadcast {
        /// The method.
        method: String,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// The result of a client's call.
    Result {
        /// The client.
        client: u64,
        /// The call.
        request: u64,
        /// What the method returned.
        value: Value,
    },
    /// A client's call has failed.
    Fail {
        /// The client.
        client: u64,
        /// The call.
        request: u64,
        /// The cause.
        why: String,
    },
    /// Ends a publish of a client, which stays connected.
    Evict {
        /// The client.
        client: u64,
        /// The stream, as in [`Event::Publish`](crate::Event::Publish).
        name: String,
    },
    /// Removes all slots of a shared object.
    Clear {
        /// The object.
        object: u32,
    },
    /// Changes slots of a shared object, all at once. `None` removes a slot. Writes that follow each other may become one
    /// version, unless a write without changes separates them.
    Write {
        /// The object.
        object: u32,
        /// Slots and their values.
        changes: Vec<(String, Option<Value>)>,
    },
    /// A message to all who use an object.
    Send {
        /// The object.
        object: u32,
        /// The handler.
        method: String,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// Begins to use a shared object of another server. Writes, messages and events name it by this number.
    Proxy {
        /// The object.
        object: u32,
        /// The connection to the server.
        connection: u32,
        /// Its name there.
        name: String,
        /// Its kind.
        is_persistent: bool,
    },
    /// Releases the lock of an object.
    Unlock {
        /// The object.
        object: u32,
    },
    /// The script does not use an object any more.
    CloseObject {
        /// The object.
        object: u32,
    },
    /// Publishes a stream that is taken from another one: `Stream.play`, or `NetStream.attach` and `publish`.
    Play {
        /// Identifies this in [`Event::Stream`](crate::Event::Stream).
        stream: u32,
        /// The name to publish.
        name: String,
        /// The stream that is played.
        source: String,
        /// Where to begin: -2 live or recorded, -1 live, else seconds.
        start: f64,
        /// How many seconds; -1 for all.
        length: f64,
        /// Whether it replaces what was played before. Otherwise it follows.
        reset: bool,
        /// The connection to the server that has the source, or the group; 0 for this cluster.
        from: u32,
        /// The connection to the server that gets the stream, or the group; 0 for this cluster.
        to: u32,
        /// `live`, `record` or `append`.
        mode: String,
    },
    /// Chooses the tracks that [`Action::Play`] passes on.
    Receive {
        /// See [`Action::Play`].
        stream: u32,
        /// Whether audio is passed on.
        audio: bool,
        /// Whether video is.
        video: bool,
    },
    /// Ends what [`Action::Play`] has begun.
    Stop {
        /// See [`Action::Play`].
        stream: u32,
    },
    /// Records a live stream of this name, or ends that if `mode` is empty.
    Record {
        /// Identifies this in [`Event::Stream`](crate::Event::Stream).
        stream: u32,
        /// The stream.
        name: String,
        /// `record`, `append` or `appendWithGap`.
        mode: String,
    },
    /// A message to the players of a stream.
    SendData {
        /// Identifies this in [`Event::Stream`](crate::Event::Stream).
        stream: u32,
        /// The stream.
        name: String,
        /// The handler.
        method: String,
        /// Its arguments.
        args: Vec<Value>,
        /// Who gets the stream; see [`Action::Play`].
        to: u32,
    },
    /// Joins a group.
    Join {
        /// Identifies the membership in [`Event::Group`](crate::Event::Group).
        group: u32,
        /// The connection to the server that introduces members; 0 for this cluster.
        through: u32,
        /// The groupspec.
        spec: String,
        /// The address of the network interface for IP multicast, perhaps with a port; empty for all.
        interface: String,
    },
    /// Leaves a group.
    Leave {
        /// The membership.
        group: u32,
    },
    /// Connects to another server.
    Connect {
        /// Identifies the connection in [`Event::Connection`](crate::Event::Connection).
        connection: u32,
        /// Its address.
        address: String,
        /// Further arguments of `connect`.
        args: Vec<Value>,
    },
    /// Calls a method of another server.
    CallServer {
        /// The connection.
        connection: u32,
        /// The number of the response, [`Event::Answer`](crate::Event::Answer); 0 if none is expected.
        call: u32,
        /// The method.
        method: String,
        /// Its arguments.
        args: Vec<Value>,
    },
    /// The response to a call of another server.
    AnswerServer {
        /// The connection.
        connection: u32,
        /// The call.
        request: u32,
        /// Whether it has a result. Otherwise the value is text that says why.
        is_result: bool,
        /// The result.
        value: Value,
    },
    /// A header for the following calls of Flash Remoting.
    Header {
        /// The connection.
        connection: u32,
        /// Its name.
        name: String,
        /// Whether the server must understand it.
        is_required: bool,
        /// Its value.
        value: Value,
    },
    /// Closes the connection to another server.
    CloseConnection {
        /// The connection.
        connection: u32,
    },
    /// Sends a request over HTTP.
    Http {
        /// Identifies the response, [`Event::Http`](crate::Event::Http).
        request: u32,
        /// `GET` or `POST`.
        method: String,
        /// The address.
        address: String,
        /// Header fields.
        headers: Vec<(String, String)>,
        /// The body.
        body: Option<String>,
    },
    /// Opens an `XMLSocket`.
    OpenSocket {
        /// Identifies it in [`Event::SocketOpened`](crate::Event::SocketOpened) and others.
        socket: u32,
        /// The server.
        host: String,
        /// Its port.
        port: u16,
        /// Texts are parts of one document, and do not end with a zero byte.
        is_stream: bool,
    },
    /// Sends a text over an `XMLSocket`.
    SendSocket {
        /// The socket.
        socket: u32,
        /// The text, without a zero byte that ends it.
        text: String,
    },
    /// Closes an `XMLSocket`.
    CloseSocket {
        /// The socket.
        socket: u32,
    },
    /// Ends the instance.
    Shutdown,
}

impl Action {
    /// What an action counts besides its content if it stays pending after its event; `None` if it does not.
    pub(crate) const fn pending_cost(&self) -> Option<usize> {
        match self {
            Self::Http { .. } | Self::CallServer { .. } | Self::Record { .. } => Some(TASK_COST),
            Self::Play { .. }
            | Self::SendData { .. }
            | Self::Proxy { .. }
            | Self::Join { .. }
            | Self::Connect { .. }
            | Self::AnswerServer { .. }
            | Self::Header { .. }
            | Self::OpenSocket { .. }
            | Self::SendSocket { .. } => Some(PENDING_COST),
            // The shell waits for the Raft log itself, but the answers wait for the script.
            Self::Write { .. } | Self::Clear { .. } | Self::Send { .. } => Some(0),
            Self::Trace(_)
            | Self::Warn(_)
            | Self::Failed(_)
            | Self::Accept { .. }
            | Self::Reject { .. }
            | Self::Redirect { .. }
            | Self::Access { .. }
            | Self::Limit { .. }
            | Self::Disconnect { .. }
            | Self::Evict { .. }
            | Self::Call { .. }
            | Self::Broadcast { .. }
            | Self::Result { .. }
            | Self::Fail { .. }
            | Self::Unlock { .. }
            | Self::CloseObject { .. }
            | Self::Receive { .. }
            | Self::Stop { .. }
            | Self::Leave { .. }
            | Self::CloseConnection { .. }
            | Self::CloseSocket { .. }
            | Self::Shutdown => None,
        }
    }
}
