//! Broadcasts as CSV (RFC 4180), for spreadsheets.

use std::collections::BTreeSet;
use std::time::Duration;

use audience::{Broadcast, Dimension, Summary};

use super::{hours, rounded};

/// One row for each broadcast with its ID. Each protocol and quality has two columns.
pub(super) fn totals(all: &[(u64, &Summary)]) -> String {
    let shares = all.iter().flat_map(|(_, summary)| &summary.shares);
    let shares: BTreeSet<_> = shares.map(|it| (it.dimension, it.name.as_str())).collect();
    let heads = "stream,id,began,ended,seconds,peak,peak_at,average,hours_watched".split(',');
    let mut heads: Vec<_> = heads.map(str::to_owned).collect();
    for (dimension, name) in &shares {
        let name = column(*dimension, name);
        heads.extend(["peak", "hours_watched"].map(|figure| text(&format!("{name}_{figure}"))));
    }
    let rows = all.iter().map(|(id, summary)| {
        let time_if = |is_known: bool, seconds| match is_known {
            true => time(seconds),
            false => String::new(),
        };
        let mut row = vec![
            text(&summary.stream),
            id.to_string(),
            time(summary.began),
            time_if(!summary.is_live, summary.seen_ms / 1_000),
            summary.seconds().to_string(),
            summary.peak.to_string(),
            time_if(summary.peak > 0, summary.peak_at),
            rounded(summary.average(), 2).to_string(),
            hours(summary.watched_ms).to_string(),
        ];
        for wanted in &shares {
            let mut own = summary.shares.iter();
            let share = own.find(|it| (it.dimension, it.name.as_str()) == *wanted);
            let (peak, watched_ms) = share.map_or((0, 0), |it| (it.peak, it.watched_ms));
            row.extend([peak.to_string(), hours(watched_ms).to_string()]);
        }
        row
    });
    lines(heads, rows)
}

/// One row for each sample, with the average number of viewers of each protocol and quality.
pub(super) fn samples(broadcast: &Broadcast) -> String {
    let mut shares: Vec<_> = broadcast.summary.shares.iter().enumerate().collect();
    shares.sort_by_key(|(_, it)| (it.dimension, &it.name));
    let names = shares
        .iter()
        .map(|(_, it)| text(&column(it.dimension, &it.name)));
    let heads = ["stream", "time", "viewers", "peak"].map(str::to_owned);
    let rows = broadcast.samples().map(|sample| {
        let viewers = |value| rounded(value, 2).to_string();
        let mut row = vec![
            text(&broadcast.summary.stream),
            time(sample.at),
            viewers(sample.viewers),
            sample.peak.to_string(),
        ];
        row.extend(
            shares
                .iter()
                .map(|(index, _)| viewers(sample.shares[*index])),
        );
        row
    });
    lines(heads.into_iter().chain(names).collect(), rows)
}

fn lines(heads: Vec<String>, rows: impl Iterator<Item = Vec<String>>) -> String {
    let all = [heads].into_iter().chain(rows);
    all.map(|cells| cells.join(",") + "\r\n").collect()
}

fn column(dimension: Dimension, name: &str) -> String {
    match dimension {
        Dimension::Protocol => format!("protocol_{name}"),
        Dimension::Quality => format!("quality_{name}"),
    }
}

fn time(seconds: u64) -> String {
    model::date::rfc3339(Duration::from_secs(seconds)).replace(".000Z", "Z")
}

/// A cell with a name that a publisher or an operator has chosen.
///
/// Spreadsheets take `=1+1` for a formula and `1/2` for a date, even in quotes. An apostrophe keeps such a cell text. Spreadsheets in many
/// locales split lines at semicolons instead of commas, so the text after each semicolon is treated as a cell, too.
fn text(name: &str) -> String {
    let name = name.replace(char::is_control, "\u{fffd}");
    let guarded = |part: &str| match part.starts_with(char::is_alphabetic) || part.is_empty() {
        true => part.to_owned(),
        false => format!("'{part}"),
    };
    let cell = name.split(';').map(guarded).collect::<Vec<_>>().join(";");
    match cell.contains([',', ';', '"']) {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => cell,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text() {
        for (name, cell) in [
            ("live/main", "live/main"),
            ("прямой/эфир", "прямой/эфир"),
            ("=1+1/a", "'=1+1/a"),
            ("+1/2", "'+1/2"),
            ("-1/2", "'-1/2"),
            ("@SUM(A1)/a", "'@SUM(A1)/a"),
            ("1/2", "'1/2"),
            (" =1/a", "' =1/a"),
            ("＝1/a", "'＝1/a"),
            ("\t=1/a\r\n=2", "'\u{fffd}=1/a\u{fffd}\u{fffd}=2"),
            ("live/a\",=1", "\"live/a\"\",=1\""),
            ("live/a;=1;b", "\"live/a;'=1;b\""),
        ] {
            assert_eq!(text(name), cell);
        }
    }
}
