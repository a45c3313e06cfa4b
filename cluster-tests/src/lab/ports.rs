//! The loopback address of a test, and ports that must be known before a server starts.
//!
//! Each test process has its own address in 127.0.0.0/8. A client that reconnects to a killed server
//! therefore never reaches a server of another test.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

/// Fixed ports are below the dynamic range, which begins at 32768 on Linux: the system may give a
/// dynamic port to an outgoing connection while its server restarts.
const FIRST: u32 = 12_000;
const COUNT: u32 = 20_000;

/// The loopback address of this process. Process IDs have at most 22 bits.
#[must_use]
pub fn host() -> Ipv4Addr {
    Ipv4Addr::from_bits(Ipv4Addr::new(127, 64, 0, 0).to_bits() | std::process::id())
}

/// [`host`] with port 0, for a listener that reports its port.
#[must_use]
pub fn any() -> String {
    format!("{}:0", host())
}

/// Returns free addresses at [`host`]. No address is returned twice.
///
/// # Panics
/// There are none.
#[must_use]
#[track_caller]
pub fn free(count: usize) -> Vec<SocketAddr> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Some servers listen on all addresses, so processes with similar IDs start far apart.
    let start = std::process::id().wrapping_mul(7_919);
    let mut found = Vec::new();
    for _ in 0..COUNT {
        if found.len() == count {
            return found;
        }
        let offset = start.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % COUNT;
        let port = u16::try_from(FIRST + offset).expect("the range ends below 65536");
        let addr = SocketAddr::from((host(), port));
        if TcpListener::bind(addr).is_ok() {
            found.push(addr);
        }
    }
    panic!("only {} of {count} ports are free", found.len());
}
