//! Which reports a reader needs, and how fresh they must be.

use std::time::Duration;

use messages::v1::node_report::Section;

use crate::view::Role;

/// How long a node may take for an answer. A node that takes longer is not asked again until it sends something.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for a node whose report is not worth a noticeable delay.
const SHORT_TIMEOUT: Duration = Duration::from_millis(700);

/// A request for one section of the reports.
#[derive(Clone, Copy, Debug)]
pub struct Survey {
    /// The section.
    pub section: Section,
    /// How long to wait for edges. With `None`, they are not asked.
    pub edges: Option<Duration>,
    /// The same for origins.
    pub origins: Option<Duration>,
    /// An earlier answer counts if it was requested at most this long before the survey. Zero shows everything that happened
    /// before the survey began.
    pub max_age: Duration,
}

impl Survey {
    /// Asks no node. The view then has the summaries, problems and jobs.
    pub const NONE: Self = Self {
        section: Section::None,
        edges: None,
        origins: None,
        max_age: Duration::ZERO,
    };

    /// The publishes and viewers of all edges.
    pub const EDGES: Self = Self {
        section: Section::Activity,
        edges: Some(ANSWER_TIMEOUT),
        ..Self::NONE
    };

    /// The activity of all edges and origins.
    pub const NODES: Self = Self {
        origins: Some(SHORT_TIMEOUT),
        ..Self::EDGES
    };

    /// The statistics of all edges and origins.
    pub const STATISTICS: Self = Self {
        section: Section::Statistics,
        origins: Some(ANSWER_TIMEOUT),
        ..Self::EDGES
    };

    pub(crate) const fn timeout(&self, role: Role) -> Option<Duration> {
        match role {
            Role::Edge => self.edges,
            Role::Origin => self.origins,
        }
    }
}
