//! The jobs that a stream, or the request for one, has passed. A job that finds itself there is in a loop.
//!
//! The list travels in `flashVer` of `connect`, which every server accepts. Servers of other vendors do not pass it on.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

/// See the [module](self). The oldest hop is first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Via(Vec<u32>);

/// The oldest hops beyond this number are forgotten. A long list is not refused, since any viewer could then stop a pull.
const HOPS_MAX: usize = 12;

const MARK: &str = " via=";

impl Via {
    /// The list in a `flashVer`; empty for clients that are no jobs.
    #[must_use]
    pub fn parse(flash_ver: &str) -> Self {
        let mut via = Self::default();
        if let Some((_, hops)) = flash_ver.split_once(MARK) {
            hops.split('.')
                .filter_map(|hop| u32::from_str_radix(hop, 16).ok())
                .for_each(|hop| via.add(hop));
        }
        via
    }

    /// The `flashVer` with which a job of this cluster and rule connects.
    #[must_use]
    pub fn flash_ver(&self, usual: &str, cluster: u64, rule: &str) -> String {
        let mut via = self.clone();
        via.add(hop(cluster, rule));
        let mut text = format!("{usual}{MARK}");
        for hop in via.0 {
            let _ = write!(text, "{hop:x}.");
        }
        text
    }

    /// Whether a job of this cluster and rule is among the hops.
    #[must_use]
    pub fn has(&self, cluster: u64, rule: &str) -> bool {
        self.0.contains(&hop(cluster, rule))
    }

    /// Adds the hops of another request for the same stream.
    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|hop| self.add(*hop));
    }

    /// Whether it has no hop.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn add(&mut self, hop: u32) {
        if !self.0.contains(&hop) {
            self.0.drain(..(self.0.len() + 1).saturating_sub(HOPS_MAX));
            self.0.push(hop);
        }
    }
}

fn hop(cluster: u64, rule: &str) -> u32 {
    fingerprint([cluster.to_string().as_str(), rule])
}

/// FNV-1a, which is the same in every release.
pub(crate) fn fingerprint<'a>(texts: impl IntoIterator<Item = &'a str>) -> u32 {
    let bytes = texts.into_iter().flat_map(|text| text.bytes().chain([0]));
    bytes.fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}
