//! Which origin owns a stream: rendezvous hashing.
//!
//! Edges that see the same set of origins compute the same owner without communication, and when an
//! origin joins or leaves only its own streams move. Edges that see different sets may compute
//! different owners; the replicated log then says where a stream's media is.

use model::{OriginId, StreamKey};

/// The owner of `key` among `origins`; `None` if there are none.
pub fn owner<'a>(
    key: &StreamKey,
    origins: impl IntoIterator<Item = &'a OriginId>,
) -> Option<&'a OriginId> {
    let stream = digest(
        [
            key.at.vhost.as_str(),
            key.at.app.as_str(),
            key.at.instance.as_str(),
            key.name.as_str(),
        ]
        .into_iter(),
    );
    origins.into_iter().max_by_key(|origin| {
        (
            // FNV alone spreads short inputs badly over the high bits, which decide a maximum.
            model::SplitMix::mix(stream ^ digest(std::iter::once(origin.as_str()))),
            origin.as_str(),
        )
    })
}

/// The rank of an origin's address for an edge, where any origin will do: edges spread over the
/// addresses, and each edge prefers the same ones again.
#[must_use]
pub fn preference(edge: &str, address: &str) -> u64 {
    // FNV alone spreads short inputs badly over the high bits, which decide a maximum.
    model::SplitMix::mix(digest([edge].into_iter()) ^ digest([address].into_iter()))
}

/// FNV-1a over the parts, each terminated by a byte that names cannot contain.
fn digest<'a>(parts: impl Iterator<Item = &'a str>) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for part in parts {
        for byte in part.bytes().chain(std::iter::once(0)) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{AppInstance, AppName, InstanceName, StreamName, VhostName};
    use std::collections::BTreeMap;

    fn key(n: u32) -> StreamKey {
        StreamKey {
            at: AppInstance {
                vhost: VhostName::default_vhost(),
                app: AppName::new("live").unwrap(),
                instance: InstanceName::default_instance(),
            },
            name: StreamName::new(&format!("s{n}")).unwrap(),
        }
    }

    #[test]
    fn streams_spread_evenly_and_only_the_lost_origins_streams_move() {
        let origins: Vec<_> = (0..5)
            .map(|n| OriginId::new(&format!("origin-{n}")).unwrap())
            .collect();
        let mut counts = BTreeMap::new();
        for n in 0..5000 {
            let before = owner(&key(n), &origins).unwrap();
            *counts.entry(before.clone()).or_insert(0) += 1;
            let after = owner(&key(n), &origins[1..]).unwrap();
            if *before != origins[0] {
                assert_eq!(before, after);
            }
        }
        assert_eq!(counts.len(), 5);
        assert!(
            counts.values().all(|n| (800..1200).contains(n)),
            "{counts:?}"
        );
        assert_eq!(owner(&key(1), &[]), None);
    }

    #[test]
    fn every_build_finds_the_same_owner() {
        // Edges of different versions must agree, so these values are part of the protocol.
        let origins: Vec<_> = (0..3)
            .map(|n| OriginId::new(&format!("origin-{n}")).unwrap())
            .collect();
        let owners: Vec<_> = (0..8)
            .map(|n| owner(&key(n), &origins).unwrap().as_str())
            .collect();
        // Computed by an independent program from the definition above.
        let expected = [1, 1, 0, 2, 0, 2, 0, 2].map(|n| format!("origin-{n}"));
        assert_eq!(owners, expected);
    }
}
