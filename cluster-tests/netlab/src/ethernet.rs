//! Ethernet addresses and frames.

/// The number of a host in its lab.
pub(crate) type Port = u8;

/// An Ethernet address.
pub(crate) type Mac = [u8; 6];

/// The Ethernet address of a host.
pub(crate) fn mac(port: Port) -> Mac {
    // The first byte marks a locally administered address.
    [0x02, 0x73, 0x6c, 0x76, 0x00, port]
}

/// Whether a frame is for address resolution: ARP (RFC 826), or IPv6 neighbour discovery (RFC
/// 4861, ICMPv6 types 133 to 137).
pub(crate) fn finds_addresses(frame: &[u8]) -> bool {
    match frame.get(12..14) {
        Some([0x08, 0x06]) => true,
        Some([0x86, 0xdd]) => {
            let next_header = frame.get(20);
            let kind = frame.get(54);
            next_header == Some(&58) && kind.is_some_and(|kind| (133..=137).contains(kind))
        }
        Some(_) | None => false,
    }
}
