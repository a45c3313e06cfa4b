//! Decides whether the cluster can lose the disk of an origin.

/// What an origin says about its recordings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The origin has compared all its recordings with the present members, as recently as was asked for.
    pub is_current: bool,
    /// The origin's folder takes no files, or a part of the folder cannot be read or changed.
    pub is_failing: bool,
    /// Copies that the origin has yet to make.
    pub missing: u64,
    /// Segments that the origin has yet to verify.
    pub unverified: u64,
    /// Damaged segments in the origin's folder of which no origin has a good copy.
    pub lost: u64,
}

/// Why no disk may be replaced now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Unsettled<'a> {
    /// This origin does not answer.
    #[display("{_0} does not answer")]
    Silent(&'a str),
    /// See [`Report::is_failing`].
    #[display("{_0} cannot write to its folder for recordings, or cannot read all of it")]
    Failing(&'a str),
    /// See [`Report::is_current`].
    #[display("{_0} has not compared its recordings with the others yet")]
    Behind(&'a str),
    /// See [`Report::lost`].
    #[display("{_0} recording segments are damaged and have no good copy: see selvage doctor")]
    Lost(u64),
    /// See [`Report::missing`].
    #[display("{_0} copies of recording segments are missing")]
    Missing(u64),
    /// See [`Report::unverified`].
    #[display("{_0} copies of recording segments are not verified yet")]
    Unverified(u64),
}

/// `None` if every segment has all its copies, and each of them is verified. `all` has each member with its answer.
#[must_use]
pub fn unsettled<'a>(all: &[(&'a str, Option<Report>)]) -> Option<Unsettled<'a>> {
    let origin = |is_it: fn(Option<Report>) -> bool| Some(all.iter().find(|it| is_it(it.1))?.0);
    let sum = |of: fn(Report) -> u64| {
        Some(all.iter().filter_map(|it| it.1).map(of).sum()).filter(|sum| *sum > 0)
    };
    let reasons = [
        origin(|it| it.is_none()).map(Unsettled::Silent),
        origin(|it| it.is_some_and(|it| it.is_failing)).map(Unsettled::Failing),
        sum(|it| it.lost).map(Unsettled::Lost),
        origin(|it| it.is_some_and(|it| !it.is_current)).map(Unsettled::Behind),
        sum(|it| it.missing).map(Unsettled::Missing),
        sum(|it| it.unverified).map(Unsettled::Unverified),
    ];
    reasons.into_iter().flatten().next()
}
