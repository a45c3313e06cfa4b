//! SRT: packets, handshake, encryption, retransmission and stream IDs.
