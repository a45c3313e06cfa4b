//! Decides whether a process can afford the memory that a client asks for.
//!
//! Viewers together get half of the process's memory. The other half is the reserve for the program, publishers, operators and
//! their rules. An address may hold a multiple of what is still free of the viewers' half. So one busy address, such as a school
//! or a node of a CDN, gets most of it, while many busy addresses get less each and always leave some for the next one.
//!
//! Prices are estimates, so the measured memory counts, too: viewers get nothing that would take it above a mark. While charges are
//! refused, clients that do not read are closed ([`Uptake`]).
//!
//! ```
//! use selvage_budget::{Accounts, Need, Payer, Short};
//!
//! let mut accounts = Accounts::new(1600);
//! let (school, home) = (Payer::viewer([192, 0, 2, 1].into()), Payer::viewer([192, 0, 2, 2].into()));
//! assert_eq!(accounts.charge(school, 460, Need::New), Ok(()));
//! assert_eq!(accounts.charge(school, 10, Need::New), Err(Short::Address));
//! assert_eq!(accounts.charge(school, 10, Need::Running), Ok(()));
//! assert_eq!(accounts.charge(home, 10, Need::New), Ok(()));
//! assert_eq!(accounts.charge(Payer::Operator, 700, Need::New), Ok(()));
//! assert!(accounts.is_pressed(school) && !accounts.is_pressed(home));
//! ```
//!
//! A fixed share for each address would be too small for a NAT, or too large for a thousand addresses. Caches hold no permits: their
//! sizes are parts of the limit, and what a viewer takes from a cache is charged while it is in use.

#[cfg(test)]
mod tests;
mod uptake;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use ipnet::Ipv6Net;

pub use self::uptake::{CHECK_EVERY, Uptake};

/// Who is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Payer {
    /// The clients at one address. [`Payer::viewer`] makes it.
    Address(IpAddr),
    /// Viewers as a whole: caches, jobs that run on demand, and the connections of a trusted proxy.
    Viewers,
    /// Publishers, operators, scripts, and jobs that run whether or not anybody watches. They use the reserve.
    Operator,
    /// Connections from an address that cannot pay for them. They get a small part of the reserve for a moment, because one may be
    /// a publisher's, and the others are to be told why they are refused.
    Newcomer(IpAddr),
}

/// What one subscriber of a network has: an IPv4 address, or an IPv6 /64.
#[must_use]
pub fn subscriber(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Net::new_assert(address, 64).network().into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl Payer {
    /// The payer for a client: its [`subscriber`].
    #[must_use]
    pub fn viewer(address: IpAddr) -> Self {
        Self::Address(subscriber(address))
    }

    /// The payer for a new connection that this one cannot pay for.
    #[must_use]
    pub const fn as_newcomer(self) -> Self {
        match self {
            Self::Address(address) | Self::Newcomer(address) => Self::Newcomer(address),
            Self::Viewers => Self::Newcomer(IpAddr::V6(Ipv6Addr::UNSPECIFIED)),
            Self::Operator => Self::Operator,
        }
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
    /// Viewers may fill this many eighths of their half.
    const fn eighths(self) -> u64 {
        match self {
            Self::New => 7,
            Self::Running => 8,
        }
    }

    /// An address may hold this many times what is free of that.
    const fn share(self) -> u64 {
        match self {
            Self::New => 2,
            Self::Running => 4,
        }
    }

    /// Viewers may take the measured memory up to this percentage of the limit.
    const fn mark(self) -> u64 {
        match self {
            Self::New => 86,
            Self::Running => 90,
        }
    }
}

/// Operators' work is admitted until the measured memory reaches this percentage of the limit.
const OPERATOR_MARK: u64 = 95;

/// An address that holds more than one part in so many of the limit is busy.
const LIGHT_PART: u64 = 64;

/// A busy address may hold [`BUSY_SHARE`] times what is left below this percentage of the limit. So it is refused while the measured
/// memory still has room for the others, and for what the allocator returns late.
const BUSY_MARK: u64 = 76;
const BUSY_SHARE: u64 = 2;

/// Newcomers together may hold one part in so many of the limit.
const NEWCOMERS_PART: u64 = 16;

/// A refusal keeps clients under pressure for this many measurements: long enough for [`Uptake`] to judge them.
const PRESSED_MEASUREMENTS: u64 = 16;

/// See [`Accounts::measure_interval`].
const MEASURE_EVERY: std::time::Duration = std::time::Duration::from_millis(250);

/// Measurements are rarer while the process uses this many bytes less than half of its limit.
const AMPLE: u64 = 1 << 30;

/// Why a charge is refused. The texts are meant for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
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
    /// What all of [`Payer::Newcomer`] hold.
    pub newcomers: u64,
    /// How many charges were refused, ever.
    pub refusals: u64,
}

impl Figures {
    const fn charged(&self) -> u64 {
        self.viewers + self.operator + self.newcomers
    }

    const fn total_of(&mut self, payer: Payer) -> &mut u64 {
        match payer {
            Payer::Address(_) | Payer::Viewers => &mut self.viewers,
            Payer::Operator => &mut self.operator,
            Payer::Newcomer(_) => &mut self.newcomers,
        }
    }
}

/// What each payer holds.
#[derive(Debug, Default)]
pub struct Accounts {
    figures: Figures,
    /// All charges at the last measurement. Later ones are not in the measurement yet.
    charged_when_measured: u64,
    /// Has no entry with zero.
    held: BTreeMap<Payer, u64>,
    measurements: u64,
    /// The measurement until which the clients of a payer are under pressure. [`Payer::Viewers`] stands for all.
    pressed: BTreeMap<Payer, u64>,
}

impl Accounts {
    /// The accounts of a process that may use `limit` bytes.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        let mut accounts = Self::default();
        accounts.measure(limit, 0);
        accounts
    }

    /// Takes a measurement. The limit of a container can change while it runs.
    pub fn measure(&mut self, limit: u64, used: u64) {
        self.figures.limit = limit;
        self.figures.for_viewers = limit / 2;
        self.figures.measured = used;
        self.charged_when_measured = self.figures.charged();
        self.measurements += 1;
        self.pressed.retain(|_, until| *until > self.measurements);
        if used > limit / 100 * Need::New.mark() {
            self.press(Payer::Viewers);
        }
    }

    /// The time until [`Self::measure`] must be called again. Measuring is a large part of the CPU time of an idle process.
    #[must_use]
    pub fn measure_interval(&self) -> std::time::Duration {
        let Figures {
            limit, measured, ..
        } = self.figures;
        let is_ample = (limit / 2).saturating_sub(measured) >= AMPLE && !self.is_short();
        MEASURE_EVERY * if is_ample { 4 } else { 1 }
    }

    /// Whether [`Self::charge`] would succeed.
    ///
    /// # Errors
    /// The limit that the charge would exceed.
    pub fn check(&self, payer: Payer, bytes: u64, need: Need) -> Result<(), Short> {
        let figures = &self.figures;
        let unmeasured = figures.charged().saturating_sub(self.charged_when_measured);
        let used = (figures.measured + unmeasured).saturating_add(bytes);
        let below = |mark: u64| (figures.limit / 100 * mark).checked_sub(used);
        let held = self.held(payer);
        match payer {
            Payer::Operator => below(OPERATOR_MARK).map(drop).ok_or(Short::Memory),
            Payer::Newcomer(_) => {
                below(OPERATOR_MARK).ok_or(Short::Memory)?;
                let free = (figures.limit / NEWCOMERS_PART).checked_sub(figures.newcomers + bytes);
                // An address that holds nothing gets the last bytes.
                free.filter(|free| held <= *free)
                    .map(drop)
                    .ok_or(Short::Viewers)
            }
            Payer::Address(_) | Payer::Viewers => {
                below(need.mark()).ok_or(Short::Memory)?;
                let wanted = held + bytes;
                let is_light = payer == Payer::Viewers || wanted <= figures.limit / LIGHT_PART;
                let fits =
                    is_light || below(BUSY_MARK).is_some_and(|room| wanted <= room * BUSY_SHARE);
                let pool = figures.for_viewers / 8 * need.eighths();
                let free = pool.saturating_sub(figures.viewers + bytes);
                let short = match (fits, wanted <= free * need.share()) {
                    (true, true) => return Ok(()),
                    (false, _) => Short::Memory,
                    (true, false) => Short::Viewers,
                };
                let is_large = payer != Payer::Viewers && held > figures.for_viewers / 4;
                Err(if is_large { Short::Address } else { short })
            }
        }
    }

    /// Charges `bytes` if the process can afford them.
    ///
    /// # Errors
    /// The limit that the charge would exceed. Nothing is charged then.
    pub fn charge(&mut self, payer: Payer, bytes: u64, need: Need) -> Result<(), Short> {
        let checked = self.check(payer, bytes, need);
        match checked {
            Ok(()) => self.force(payer, bytes),
            Err(short) => {
                self.figures.refusals += 1;
                match (short, payer) {
                    (Short::Address, _) => self.press(payer),
                    // The refusal of its address has come before.
                    (_, Payer::Newcomer(_)) => {}
                    (Short::Viewers | Short::Memory, _) => self.press(Payer::Viewers),
                }
            }
        }
        checked
    }

    /// Charges memory that is already in use, also beyond the limits.
    pub fn force(&mut self, payer: Payer, bytes: u64) {
        if bytes > 0 {
            *self.figures.total_of(payer) += bytes;
            *self.held.entry(payer).or_default() += bytes;
        }
    }

    /// Returns bytes that were charged to `payer`.
    pub fn refund(&mut self, payer: Payer, bytes: u64) {
        if let Some(held) = self.held.get_mut(&payer) {
            *self.figures.total_of(payer) -= bytes;
            *held -= bytes;
            if *held == 0 {
                self.held.remove(&payer);
            }
        }
    }

    fn press(&mut self, payer: Payer) {
        self.pressed
            .insert(payer, self.measurements + PRESSED_MEASUREMENTS);
    }

    /// Whether clients of this payer that do not read must make room: a charge was refused a moment ago, to this payer or for want of
    /// memory that all share.
    #[must_use]
    pub fn is_pressed(&self, payer: Payer) -> bool {
        let has = |payer| self.pressed.contains_key(&payer);
        payer != Payer::Operator && (has(payer) || has(Payer::Viewers))
    }

    /// Whether any client must make room.
    #[must_use]
    pub fn is_short(&self) -> bool {
        !self.pressed.is_empty() || self.figures.newcomers > 0
    }

    /// What a payer holds.
    #[must_use]
    pub fn held(&self, payer: Payer) -> u64 {
        self.held.get(&payer).copied().unwrap_or(0)
    }

    /// The address that holds most, and its bytes.
    #[must_use]
    pub fn largest(&self) -> Option<(IpAddr, u64)> {
        let addresses = self.held.iter().filter_map(|(payer, held)| match payer {
            Payer::Address(address) => Some((*address, *held)),
            Payer::Viewers | Payer::Operator | Payer::Newcomer(_) => None,
        });
        addresses.max_by_key(|(_, held)| *held)
    }

    /// Returns the budget's current totals.
    #[must_use]
    pub const fn figures(&self) -> Figures {
        self.figures
    }
}
