//! Joins the edges' reports about viewers.

use std::collections::BTreeMap;

use messages::v1::{NodeActivity, Viewers};

/// The viewers of one stream at one edge, with one protocol and one quality.
#[derive(Clone, Copy, Debug)]
pub struct Report<'a> {
    /// The edge's name.
    pub edge: &'a str,
    /// What the edge has reported.
    pub viewers: &'a Viewers,
    /// The number of these viewers.
    pub thousandths: u64,
}

fn thousandths(viewers: &Viewers) -> u64 {
    let whole = viewers.count.saturating_mul(1_000);
    viewers.thousandths.unwrap_or(whole)
}

/// Thousandths as the nearest whole number.
#[must_use]
pub const fn rounded(thousandths: u64) -> u64 {
    thousandths.saturating_add(500) / 1_000
}

/// One edge's viewers of all streams.
#[must_use]
pub fn at_edge(activity: &NodeActivity) -> u64 {
    let each = activity.viewers.iter().map(thousandths);
    rounded(each.fold(0, u64::saturating_add))
}

/// The reports of all edges, by stream.
///
/// An edge guesses that a new HLS player is one viewer until it can count. That player may use every edge, so all guesses together
/// only raise a stream's HLS viewers to one.
pub fn by_stream<'a>(
    edges: impl IntoIterator<Item = (&'a str, &'a NodeActivity)>,
) -> BTreeMap<&'a str, Vec<Report<'a>>> {
    let mut streams = BTreeMap::<_, Vec<_>>::new();
    for (edge, activity) in edges {
        for viewers in &activity.viewers {
            let reports = streams.entry(viewers.stream.as_str()).or_default();
            reports.push(Report {
                edge,
                viewers,
                thousandths: thousandths(viewers),
            });
        }
    }
    for reports in streams.values_mut() {
        let counted = reports.iter().filter(|it| !it.viewers.is_guess);
        let counted = counted.filter_map(|it| it.viewers.thousandths);
        let mut missing = counted.fold(1_000, u64::saturating_sub);
        for guess in reports.iter_mut().filter(|it| it.viewers.is_guess) {
            guess.thousandths = std::mem::take(&mut missing);
        }
    }
    streams
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each edge has an HLS share, and may add a guess.
    fn total(edges: &[(u64, bool)]) -> u64 {
        let viewers = |thousandths, is_guess| Viewers {
            thousandths: Some(thousandths),
            is_guess,
            ..Viewers::default()
        };
        let activities = edges.iter().map(|(share, guesses)| {
            let guess = guesses.then(|| viewers(1_000 - share, true));
            NodeActivity {
                viewers: guess.into_iter().chain([viewers(*share, false)]).collect(),
                ..NodeActivity::default()
            }
        });
        let activities: Vec<_> = activities.collect();
        by_stream(activities.iter().map(|it| ("edge", it)))[""]
            .iter()
            .map(|it| it.thousandths)
            .sum()
    }

    #[test]
    fn a_new_player_that_uses_three_edges_is_one_viewer() {
        assert_eq!(total(&[(0, true), (0, true), (0, true)]), 1_000);
        assert_eq!(total(&[(0, true), (500, true), (125, true)]), 1_000);
        assert_eq!(total(&[(0, true), (7_500, false)]), 7_500);
        assert_eq!(total(&[(0, false), (500, false)]), 500);
    }
}
