//! What a stream cost, and by which way its fragments came.

/// The counters of a stream (`NetStreamMulticastInfo`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamInfo {
    /// `fragmentsPushedToPeers`.
    pub fragments_pushed_to_peers: u64,
    /// `bytesPushedToPeers`.
    pub bytes_pushed_to_peers: u64,
    /// `fragmentsRequestedByPeers`.
    pub fragments_requested_by_peers: u64,
    /// `bytesRequestedByPeers`.
    pub bytes_requested_by_peers: u64,
    /// `fragmentsPushedFromPeers`.
    pub fragments_pushed_from_peers: u64,
    /// `bytesPushedFromPeers`.
    pub bytes_pushed_from_peers: u64,
    /// `fragmentsRequestedFromPeers`.
    pub fragments_requested_from_peers: u64,
    /// `bytesRequestedFromPeers`.
    pub bytes_requested_from_peers: u64,
    /// Fragments that arrived twice.
    pub fragments_repeated: u64,
    /// `fragmentsReceivedFromIPMulticast`.
    pub fragments_received_from_ip_multicast: u64,
    /// `bytesReceivedFromIPMulticast`.
    pub bytes_received_from_ip_multicast: u64,
    /// Fragments that were sent by IP multicast, each once for all who listen.
    pub fragments_sent_by_ip_multicast: u64,
    /// Their bytes.
    pub bytes_sent_by_ip_multicast: u64,
}
