//! Completes the SDP answer of `str0m`.

use std::fmt::Write as _;
use std::net::SocketAddr;

/// An address of a client or of the server, with its transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub enum Endpoint {
    /// UDP.
    #[display("udp://{_0}")]
    Udp(SocketAddr),
    /// TCP, with a length before each packet (RFC 4571).
    #[display("tcp://{_0}")]
    Tcp(SocketAddr),
}

/// An answer that lacks only its candidates.
#[derive(Clone, Debug)]
pub struct Answer(pub(crate) String);

impl Answer {
    /// The SDP. Earlier candidates have a higher priority, and UDP precedes TCP, because FFmpeg uses only the first candidate.
    #[must_use]
    pub fn with_candidates(&self, candidates: &[Endpoint]) -> String {
        let mut candidates = candidates.to_vec();
        candidates.sort_by_key(|it| matches!(it, Endpoint::Tcp(_)));
        let mut lines = String::new();
        for (number, candidate) in (1_u32..).zip(candidates) {
            let (protocol, address, more) = match candidate {
                Endpoint::Udp(address) => ("udp", address, ""),
                Endpoint::Tcp(address) => ("tcp", address, " tcptype passive"),
            };
            // RFC 8445, 5.1.2.1, for a host candidate of component 1.
            let priority = 126 << 24 | 65_535_u32.saturating_sub(number) << 8 | 255;
            let (ip, port) = (address.ip(), address.port());
            let _ = write!(
                lines,
                "a=candidate:{number} 1 {protocol} {priority} {ip} {port} typ host{more}\r\n"
            );
        }
        lines += "a=end-of-candidates\r\n";
        let mut text = String::new();
        for line in self.0.split_inclusive('\n') {
            text += line;
            if line.starts_with("a=mid:") {
                text += &lines;
            }
        }
        text
    }
}
