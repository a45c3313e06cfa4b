//! The floor of a fan-out: a bare loop that sends one message into each socket.
//!
//! Nobody waits for the messages, and reading them is not counted. So no server that sends each
//! subscriber its own TCP segment can cost less.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use crate::usage;

/// The CPU time of `writes` messages of `bytes` to each subscriber, one every `every`. It blocks.
pub(super) fn fan_out(
    subscribers: usize,
    bytes: usize,
    writes: usize,
    every: Duration,
) -> io::Result<Duration> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let (mut senders, mut receivers) = (Vec::new(), Vec::new());
    for _ in 0..subscribers {
        receivers.push(TcpStream::connect(listener.local_addr()?)?);
        let (sender, _) = listener.accept()?;
        sender.set_nodelay(true)?;
        // This thread also reads, so a blocking write to a full socket would never end.
        sender.set_nonblocking(true)?;
        senders.push(sender);
    }
    let mut message = vec![0; bytes];
    let mut spent = Duration::ZERO;
    for _ in 0..writes {
        let (begun, before) = (Instant::now(), usage::thread_cpu());
        for sender in &mut senders {
            sender.write_all(&message)?;
        }
        spent += usage::thread_cpu().saturating_sub(before);
        for receiver in &mut receivers {
            receiver.read_exact(&mut message)?;
        }
        std::thread::sleep(every.saturating_sub(begun.elapsed()));
    }
    Ok(spent)
}
