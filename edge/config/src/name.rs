//! The name of an edge that has none configured: `edge-HOST-PORT`.

use std::net::SocketAddr;

use model::EdgeId;
use relay::route::preference;

/// The name of an edge that accepts RTMP at `rtmp`. It is the same after a restart, unless the system
/// chooses the port.
pub(super) fn default_name(rtmp: SocketAddr) -> String {
    let system = rustix::system::uname();
    name_at(
        &system.nodename().to_string_lossy(),
        rtmp,
        std::process::id(),
    )
}

fn name_at(host: &str, rtmp: SocketAddr, process: u32) -> String {
    let place = match (rtmp.port(), rtmp.ip().is_unspecified()) {
        (0, _) => format!("p{process}"),
        (port, true) => port.to_string(),
        // Several edges of one host may share the port at different addresses.
        (_, false) => rtmp.to_string(),
    };
    let host: String = host
        .chars()
        .map(|c| match c {
            '/' | '\\' => '-',
            c if c.is_control() => '-',
            c => c,
        })
        .collect();
    let whole = format!("edge-{host}-{place}");
    if whole.len() <= EdgeId::MAX_LEN {
        return whole;
    }
    // The beginning of the host's name, and a hash of all of it.
    let hash = format!("{:08x}", preference(&host, "") >> 32);
    let taken = "edge-.-".len() + hash.len() + place.len();
    let room = EdgeId::MAX_LEN.saturating_sub(taken);
    let short = &host[..host.floor_char_boundary(room.min(host.len()))];
    format!("edge-{short}.{hash}-{place}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(host: &str, rtmp: &str) -> String {
        let name = name_at(host, rtmp.parse().unwrap(), 4711);
        assert!(EdgeId::new(&name).is_ok(), "{name}");
        name
    }

    #[test]
    fn an_edge_is_named_after_its_host_and_port() {
        assert_eq!(name("media1", "0.0.0.0:1935"), "edge-media1-1935");
        assert_eq!(name("media1", "[::]:1936"), "edge-media1-1936");
        assert_eq!(name("media1", "10.0.0.2:1935"), "edge-media1-10.0.0.2:1935");
        assert_eq!(name("media1", "0.0.0.0:0"), "edge-media1-p4711");
        assert_eq!(name("a/b", "0.0.0.0:1935"), "edge-a-b-1935");
    }

    #[test]
    fn long_host_names_stay_distinct() {
        let host = |last: &str| format!("{}{last}", "ж".repeat(31));
        let rtmp = "[2001:db8:1111:2222:3333:4444:5555:6666]:19350";
        for rtmp in [rtmp, "0.0.0.0:1935"] {
            assert_ne!(name(&host("a"), rtmp), name(&host("b"), rtmp));
        }
        assert!(name(&host("a"), "0.0.0.0:1935").starts_with("edge-жж"));
    }
}
