//! Limits how fast an address can try keys and passwords.
//!
//! Wrong secrets empty the token bucket of their address. While it is empty, requests with new secrets take turns
//! before they are compared, and those that would wait too long are refused. A request that the address has made before
//! is no guess, so viewers who reconnect, or who keep trying a revoked key, neither wait nor delay others.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::Ipv6Net;
use sha2::{Digest as _, Sha256};

use super::{ADDRESSES_MAX, Cause, Refusal};
use crate::Rates;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Guesses {
    /// `None` if guesses are not limited.
    rates: Option<Rates<IpAddr, Duration>>,
    /// Requests that were compared. When the newer set is full, it replaces the older one.
    compared: [BTreeSet<Compared>; 2],
}

/// The beginning of a hash of an address and a request. A collision costs billions of hashes, and gains one guess.
type Compared = [u8; 8];

/// The place of a request among the guesses of its address.
pub(super) enum Turn {
    NoGuess,
    /// It is compared at once. It costs `count` tokens if it is wrong.
    Free {
        request: Compared,
        count: u32,
    },
    /// It has paid in advance, and is compared at this uptime.
    Paid {
        request: Compared,
        at: Duration,
    },
}

/// A full bucket holds the tokens of this time: people mistype a key some times in a row.
const BURST: Duration = Duration::from_secs(5);

/// The longest wait for a turn. Encoders wait longer for an answer.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The longest debt. Requests that wait for the webhook together are all compared before the first one is counted.
const DEBT_MAX: Duration = Duration::from_secs(60);

/// Requests in each of the two sets: less than 1 MB.
const COMPARED_MAX: usize = 50_000;

impl Turn {
    /// The uptime that the request waits for.
    pub(super) const fn begins(&self) -> Option<Duration> {
        match self {
            Self::Paid { at, .. } => Some(*at),
            Self::NoGuess | Self::Free { .. } => None,
        }
    }
}

impl Guesses {
    pub(super) fn new(per_second: u32) -> Self {
        Self {
            rates: (per_second > 0).then(|| Rates::with_burst(per_second, BURST, ADDRESSES_MAX)),
            compared: Default::default(),
        }
    }

    /// Whether the bucket of an address is empty.
    pub(super) fn is_limited(&mut self, address: IpAddr, now: Duration) -> bool {
        let rates = self.rates.as_mut();
        rates.is_some_and(|rates| !rates.wait(&owner(address), now).is_zero())
    }

    /// The turn of a request with `count` secrets.
    pub(super) fn take_turn(
        &mut self,
        address: IpAddr,
        digest: [u8; 32],
        count: u32,
        now: Duration,
    ) -> Result<Turn, Refusal> {
        let address = owner(address);
        let request = compared(address, digest);
        let is_known = self.compared.iter().any(|set| set.contains(&request));
        let Some(rates) = self.rates.as_mut().filter(|_| !is_known) else {
            return Ok(Turn::NoGuess);
        };
        match rates.wait(&address, now) {
            Duration::ZERO => Ok(Turn::Free { request, count }),
            wait if wait <= WAIT_MAX => {
                rates.borrow(address, count, DEBT_MAX, now);
                let at = now + wait;
                Ok(Turn::Paid { request, at })
            }
            _ => {
                let why = "This address has tried too many wrong keys or passwords: try again in some seconds.";
                Err(Refusal::new(Cause::TooOften, "rate_limited", why))
            }
        }
    }

    /// A request was compared.
    pub(super) fn note(&mut self, address: IpAddr, turn: &Turn, is_wrong: bool, now: Duration) {
        let request = match (turn, &mut self.rates) {
            (Turn::NoGuess, _) => return,
            (Turn::Free { request, count }, Some(rates)) if is_wrong => {
                rates.borrow(owner(address), *count, DEBT_MAX, now);
                request
            }
            (Turn::Free { request, .. } | Turn::Paid { request, .. }, _) => request,
        };
        let [newer, older] = &mut self.compared;
        if newer.len() >= COMPARED_MAX {
            *older = std::mem::take(newer);
        }
        newer.insert(*request);
    }
}

fn compared(address: IpAddr, digest: [u8; 32]) -> Compared {
    let address = match address {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let hash = Sha256::new()
        .chain_update(address.octets())
        .chain_update(digest)
        .finalize();
    std::array::from_fn(|index| hash[index])
}

/// One subscriber has a whole IPv6 /64.
fn owner(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(ip) => Ipv6Net::new_assert(ip, 64).network().into(),
    }
}
