//! Decides whether a process can afford the memory that a client asks for.
//!
//! Viewers together get half of the process's memory. The other half is the reserve for the program, publishers, operators and
//! their rules. An address may hold a multiple of what is still free of the viewers' half. So one busy address, such as a school
//! or a node of a CDN, gets most of it, while many busy addresses get less each and always leave some for the next one.
//!
//! Prices are estimates, so the measured memory counts, too: viewers get nothing that would take it above a mark.
//!
//! ```
//! use selvage_budget::{Accounts, Need, Payer, Short};
//!
//! let mut accounts = Accounts::new(600);
//! let (school, home) = (Payer::viewer([192, 0, 2, 1].into()), Payer::viewer([192, 0, 2, 2].into()));
//! assert_eq!(accounts.charge(school, 200, Need::New), Ok(()));
//! assert_eq!(accounts.charge(school, 10, Need::New), Err(Short::Address));
//! assert_eq!(accounts.charge(school, 10, Need::Running), Ok(()));
//! assert_eq!(accounts.charge(home, 10, Need::New), Ok(()));
//! assert_eq!(accounts.charge(Payer::Operator, 300, Need::New), Ok(()));
//! ```

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

/// Who is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Payer {
    /// The clients at one address. [`Payer::viewer`] makes it.
    Address(IpAddr),
    /// Viewers as a whole: caches, jobs that run on demand, and the connections of a trusted proxy.
    Viewers,
    /// Publishers, operators, scripts, and jobs that run whether or not anybody watches. They use the reserve.
    Operator,
}

impl Payer {
    /// The payer for a client. An IPv6 subscriber has a whole /64 network, which counts as one address.
    #[must_use]
    pub fn viewer(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        })
    }
}

/// What the memory is for. New viewers are refused before running ones are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A viewer who has not played yet, or a stream that nobody here watches yet.
    New,
    /// A viewer who is playing.
    Running,
}

impl Need {
    /// An address may hold this many times what is free of the viewers' half.
    const fn share(self) -> u64 {
        match self {
            Self::New => 2,
            Self::Running => 4,
        }
    }

    /// Viewers may take the measured memory up to this percentage of the limit.
    const fn mark(self) -> u64 {
        match self {
            Self::New => 80,
            Self::Running => 88,
        }
    }
}

/// Operators may take the measured memory up to this percentage of the limit.
const OPERATOR_MARK: u64 = 95;

/// Why a charge is refused. The texts are meant for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Short {
    /// The payer has its share.
    #[error("This address uses as much of the server's memory as it may. Try again later.")]
    Address,
    /// Viewers have their half.
    #[error("The server has no memory left for viewers. Try again later.")]
    Viewers,
    /// The process is near its limit, for whatever reason.
    #[error("The server is short of memory. Try again later.")]
    Memory,
}

/// The state of a budget, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The memory that the process may use.
    pub limit: u64,
    /// The memory that the process used at the last measurement.
    pub measured: u64,
    /// The part of `limit` that viewers may hold.
    pub for_viewers: u64,
    /// What viewers hold.
    pub viewers: u64,
    /// What [`Payer::Operator`] holds.
    pub operator: u64,
}

/// What each payer holds.
#[derive(Debug)]
pub struct Accounts {
    figures: Figures,
    /// `viewers + operator` at the last measurement. Later charges are not in the measurement yet.
    charged_when_measured: u64,
    /// Has no entry with zero, and none for [`Payer::Operator`].
    held: BTreeMap<Payer, u64>,
}

impl Accounts {
    /// The accounts of a process that may use `limit` bytes.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        let mut accounts = Self {
            figures: Figures::default(),
            charged_when_measured: 0,
            held: BTreeMap::new(),
        };
        accounts.measure(limit, 0);
        accounts
    }

    /// Takes a measurement. The limit of a container can change while it runs.
    pub const fn measure(&mut self, limit: u64, used: u64) {
        self.figures.limit = limit;
        self.figures.for_viewers = limit / 2;
        self.figures.measured = used;
        self.charged_when_measured = self.figures.viewers + self.figures.operator;
    }

    /// Whether [`Self::charge`] would succeed.
    ///
    /// # Errors
    /// The limit that the charge would exceed.
    pub fn check(&self, payer: Payer, bytes: u64, need: Need) -> Result<(), Short> {
        let Figures {
            limit,
            measured,
            for_viewers,
            viewers,
            operator,
        } = self.figures;
        let unmeasured = (viewers + operator).saturating_sub(self.charged_when_measured);
        let mark = match payer {
            Payer::Operator => OPERATOR_MARK,
            Payer::Address(_) | Payer::Viewers => need.mark(),
        };
        if (measured + unmeasured).saturating_add(bytes) > limit / 100 * mark {
            return Err(Short::Memory);
        }
        if payer == Payer::Operator {
            return Ok(());
        }
        let free = for_viewers.checked_sub(viewers.saturating_add(bytes));
        let free = free.ok_or(Short::Viewers)?;
        let held = self.held(payer) + bytes;
        match held <= free.saturating_mul(need.share()) {
            true => Ok(()),
            false if payer != Payer::Viewers && held > for_viewers / 4 => Err(Short::Address),
            false => Err(Short::Viewers),
        }
    }

    /// Charges `bytes` if the process can afford them.
    ///
    /// # Errors
    /// The limit that the charge would exceed. Nothing is charged then.
    pub fn charge(&mut self, payer: Payer, bytes: u64, need: Need) -> Result<(), Short> {
        self.check(payer, bytes, need)?;
        self.force(payer, bytes);
        Ok(())
    }

    /// Charges memory that is already in use, also beyond the limits.
    pub fn force(&mut self, payer: Payer, bytes: u64) {
        if payer == Payer::Operator {
            self.figures.operator += bytes;
        } else if bytes > 0 {
            self.figures.viewers += bytes;
            *self.held.entry(payer).or_default() += bytes;
        }
    }

    /// Returns bytes that were charged to `payer`.
    pub fn refund(&mut self, payer: Payer, bytes: u64) {
        if payer == Payer::Operator {
            self.figures.operator -= bytes;
        } else if let Some(held) = self.held.get_mut(&payer) {
            self.figures.viewers -= bytes;
            *held -= bytes;
            if *held == 0 {
                self.held.remove(&payer);
            }
        }
    }

    /// What a payer holds.
    #[must_use]
    pub fn held(&self, payer: Payer) -> u64 {
        match payer {
            Payer::Operator => self.figures.operator,
            Payer::Address(_) | Payer::Viewers => self.held.get(&payer).copied().unwrap_or(0),
        }
    }

    /// The address that holds most, and its bytes.
    #[must_use]
    pub fn largest(&self) -> Option<(IpAddr, u64)> {
        let addresses = self.held.iter().filter_map(|(payer, held)| match payer {
            Payer::Address(address) => Some((*address, *held)),
            Payer::Viewers | Payer::Operator => None,
        });
        addresses.max_by_key(|(_, held)| *held)
    }

    /// The totals.
    #[must_use]
    pub const fn figures(&self) -> Figures {
        self.figures
    }
}
