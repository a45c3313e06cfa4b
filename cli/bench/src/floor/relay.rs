//! The floor of many streams: one thread that reads each publisher and, with each picture, writes to its
//! players. It keeps no frames.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io::{self, IoSlice};
use std::process::ExitCode;
use std::rc::Rc;

use bytes::BytesMut;
use model::StreamKey;
use node::task::spawn_local;
use rtmp::{Carrier, Message, MessageKind};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::LocalSet;

use super::client::{Admitted, STREAM, Socket, admit, chunk_size};
use cli_exit::{self as exit, Failure};

/// Room for one read: a picture of 3 Mbit/s.
const READ: usize = 16 * 1024;

type Players = Rc<RefCell<Vec<Socket>>>;

pub(crate) fn main() -> ExitCode {
    exit::run(LocalSet::new().run_until(async {
        listen()
            .await
            .map_err(|source| Failure::here("cannot listen", source))
    }))
}

async fn listen() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    node::announce::listening("floor", "rtmp", listener.local_addr()?);
    let streams = Rc::<RefCell<HashMap<StreamKey, Players>>>::default();
    loop {
        let (tcp, _) = listener.accept().await?;
        let streams = streams.clone();
        // Clients report their own failures.
        spawn_local(async move {
            let Ok(Some((key, admitted))) = admit(tcp).await else {
                return;
            };
            let players = streams.borrow_mut().entry(key).or_default().clone();
            match admitted {
                Admitted::Player(socket) => players.borrow_mut().push(socket),
                Admitted::Publisher(tcp, mut carrier) => {
                    let _ = relay(tcp, &mut carrier, &players).await;
                }
            }
        });
    }
}

async fn relay(mut tcp: TcpStream, carrier: &mut Carrier, players: &Players) -> io::Result<()> {
    let (mut input, mut output) = (BytesMut::new(), BytesMut::new());
    let chunk_size = chunk_size();
    loop {
        input.reserve(READ);
        if tcp.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
        carrier.handle_bytes(&mut input).map_err(io::Error::other)?;
        let mut has_picture = false;
        while let Some(Message {
            kind,
            time,
            payload,
            ..
        }) = carrier.poll_message()
        {
            rtmp::chunk::image(kind, STREAM, time, &payload, chunk_size, &mut output);
            has_picture |= kind == MessageKind::Video;
        }
        if has_picture {
            let slices = [IoSlice::new(&output)];
            players
                .borrow_mut()
                .retain_mut(|it| it.write(&slices).is_ok());
            output.clear();
        }
    }
}
