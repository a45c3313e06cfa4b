//! Settings and statistics of streams in groups, under the names that scripts know.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use amf::Value;
use client::{GroupTraffic, PeerKeys, StreamInfo, StreamSettings, UdpOptions};

/// The longest time that a script may set.
const SECONDS_MAX: f64 = 600.0;

/// The sockets of a member, for an entry of `rtmfpBindAddresses`. Its port is ignored: each membership has its own.
pub(super) fn udp_options(interface: &str) -> Result<UdpOptions, String> {
    // Members of other vendors only accept these keys.
    let mut options = UdpOptions::from(PeerKeys::Old);
    if !interface.is_empty() {
        let with_port = interface.parse::<SocketAddr>().map(|it| it.ip());
        let ip = with_port.or_else(|_| interface.trim_matches(['[', ']']).parse::<IpAddr>());
        let ip = ip.map_err(|_| "rtmfpBindAddresses has no IP address.")?;
        options.multicast_interface = Some(ip).filter(|ip| !ip.is_unspecified());
    }
    Ok(options)
}

/// Reads the values in the order of `js/stream.js`. An invalid one keeps its default.
pub(super) fn settings(values: &[Value]) -> StreamSettings {
    let usual = StreamSettings::default();
    let number = |place: usize, least: f64| {
        let number = values.get(place).and_then(Value::as_f64);
        number.filter(|it| (least..=SECONDS_MAX).contains(it))
    };
    let time = |place, usual| number(place, 0.01).map_or(usual, Duration::from_secs_f64);
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is in range"
    )]
    let push_limit = number(5, 0.0).map_or(usual.push_limit, |it| it as usize);
    StreamSettings {
        window: time(0, usual.window),
        relay_margin: time(1, usual.relay_margin),
        fetch: time(2, usual.fetch),
        update: time(3, usual.update),
        sends_to_all: values.get(4) == Some(&Value::Boolean(true)),
        push_limit,
    }
}

/// `NetStream.multicastInfo`.
#[expect(
    clippy::cast_precision_loss,
    reason = "scripts have no greater numbers"
)]
pub(super) fn stream_info(info: &StreamInfo) -> Value {
    let counts = [
        ("fragmentsPushedToPeers", info.fragments_pushed_to_peers),
        ("bytesPushedToPeers", info.bytes_pushed_to_peers),
        (
            "fragmentsRequestedByPeers",
            info.fragments_requested_by_peers,
        ),
        ("bytesRequestedByPeers", info.bytes_requested_by_peers),
        ("fragmentsPushedFromPeers", info.fragments_pushed_from_peers),
        ("bytesPushedFromPeers", info.bytes_pushed_from_peers),
        (
            "fragmentsRequestedFromPeers",
            info.fragments_requested_from_peers,
        ),
        ("bytesRequestedFromPeers", info.bytes_requested_from_peers),
        (
            "fragmentsReceivedFromIPMulticast",
            info.fragments_received_from_ip_multicast,
        ),
        (
            "bytesReceivedFromIPMulticast",
            info.bytes_received_from_ip_multicast,
        ),
    ];
    Value::object(counts.map(|(name, count)| (name, Value::from(count as f64))))
}

/// `NetGroup.info`.
pub(super) fn group_info(traffic: &GroupTraffic) -> Value {
    let rates = [
        ("postingSendDataBytesPerSecond", traffic.posting_send_data),
        (
            "postingSendControlBytesPerSecond",
            traffic.posting_send_control,
        ),
        (
            "postingReceiveDataBytesPerSecond",
            traffic.posting_receive_data,
        ),
        (
            "postingReceiveControlBytesPerSecond",
            traffic.posting_receive_control,
        ),
        ("routingSendBytesPerSecond", traffic.routing_send),
        ("routingReceiveBytesPerSecond", traffic.routing_receive),
        (
            "objectReplicationSendBytesPerSecond",
            traffic.object_replication_send,
        ),
        (
            "objectReplicationReceiveBytesPerSecond",
            traffic.object_replication_receive,
        ),
    ];
    Value::object(rates.map(|(name, rate)| (name, Value::from(rate))))
}
