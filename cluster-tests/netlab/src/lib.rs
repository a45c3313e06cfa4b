//! A virtual network for tests: hosts with addresses, and links with configurable delay, loss and
//! failures.
//!
//! ```text
//!   namespace o1       namespace o2       namespace e1      the test
//!   198.18.0.1         198.18.0.2         198.18.0.3        198.18.0.4  (here)
//!       eth0               eth0               eth0             eth0
//!         │ TAP              │ TAP              │ TAP            │ TAP
//!   ┌─────┴──────────────────┴──────────────────┴────────────────┴─────┐
//!   │  the switch: one thread of this process; one wire for each       │
//!   │  ordered pair of hosts                                           │
//!   └──────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A [`Host`] is a network namespace of the kernel, so real programs run on it with the kernel's
//! TCP. The [`Netlab`] connects the hosts: it reads a frame from the sender's interface, applies
//! the rules of the [`Link`], and writes it to the recipient's interface after the delay.
//!
//! ```no_run
//! use std::time::Duration;
//! use selvage_netlab::{Impairment, Netlab};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let lab = Netlab::new(7)?;
//! let [o1, o2, o3] = lab.hosts_named(["o1", "o2", "o3"])?;
//! let mut server = o1.command("selvage").arg("origin").spawn()?;
//!
//! lab.set_between(&o1, &o2, &Impairment::delay(Duration::from_millis(25)));
//! lab.link(&o2, &o3).set(Impairment::loss(0.1));
//!
//! lab.partition(&[&[&o1], &[&o2, &o3]]); // a minority
//! lab.cut(&o1, &o2); //                     one way
//! lab.isolate(&o3);
//! lab.heal();
//!
//! let here = lab.here()?; // sockets of this thread reach o1.addr()
//! lab.cut_between(&here, &o1);
//! # server.kill()?;
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! * The fate of the n-th frame on a link depends only on the seed, the two names and the link's
//!   rules. Which packet is the n-th depends on the kernel's timing, so a run is not exactly
//!   reproducible, but its random decisions are.
//! * A link preserves the order of frames, even with jitter, unless [`Impairment::reorder`] is set.
//! * A cut drops frames in flight, and no host is notified: connections hang, as if a distant cable
//!   were unplugged.
//! * Address resolution (ARP, IPv6 neighbour discovery) passes at once and through every cut.
//!   Otherwise, a cut in one direction would become one in both when addresses expire, and
//!   connections through a partition would fail after three seconds with "no route to host". Hosts
//!   of real clusters are behind routers, where neither happens.
//! * Queues are bounded: a link with a rate drops what exceeds its queue, and a link has at most
//!   [`limits::IN_FLIGHT_BYTES_MAX`] in flight.
//! * Hosts behind a NAT ([`Netlab::translate`]) can only use UDP over IPv4 to reach others. Hosts
//!   outside see the NAT's address.
//! * Broadcast and multicast reach all hosts, subject to the links' rules.
//!
//! # Performance
//!
//! Two cores, optimised, MTU 1500 (`examples/measure.rs`):
//!
//! | delay each way | round trip: least, middle, most of 100 | TCP        |
//! |----------------|----------------------------------------|------------|
//! | none           | 0.04, 0.05, 3 ms                       | 680 Mbit/s |
//! | 1 ms           | 2.2, 2.3, 7 ms                         | 606 Mbit/s |
//! | 25 ms          | 50.3, 50.5, 73 ms                      | 251 Mbit/s |
//! | 50 ms          | 100.4, 100.5, 114 ms                   | 155 Mbit/s |
//!
//! With a delay, TCP's window is the limit: it grows during the three seconds of the measurement. A
//! rate of 20 Mbit/s gives TCP 19.1. Creating a lab of five hosts takes 80 ms. Delays are never
//! shorter than configured, but longer when the switch's thread has to wait for a core.
//!
//! # Requirements
//!
//! Root, or a user namespace with root (`cluster-tests/netlab/rootless COMMAND`); /dev/net/tun; the
//! programs `ip` and `nsenter`. The kernel does not need netem. [`Netlab::new`] and
//! [`Netlab::host`] report what is missing.
//!
//! Several labs can run at the same time. Each has a number, reserved by a lock on a file in
//! /run/selvage-netlab, with its own /24 network and names (`selvage-<number>-<host>`). A lab
//! removes its resources when it is dropped; those of a killed process are removed by the next
//! lab.
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        reason = "tests fail by panicking"
    )
)]

mod dice;
mod error;
mod ethernet;
mod host;
mod impairment;
mod lab;
pub mod limits;
mod link;
mod nat;
mod switch;
mod system;
mod wire;
mod wires;

pub use error::Error;
pub use host::Host;
pub use impairment::{Impairment, LinkStats};
pub use lab::Netlab;
pub use link::Link;
pub use nat::Nat;
pub use wire::Wire;
