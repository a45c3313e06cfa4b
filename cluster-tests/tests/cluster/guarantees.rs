//! Every sentence of `docs/guarantees.md`, under every kind of fault.
//!
//! A cell of the matrix is one [fault](faults). It starts three origins and two edges on their own hosts, runs a
//! [workload] that uses everything at once, injects the fault, and runs the [checks] of each guarantee.
//!
//! `SELVAGE_GUARANTEES` selects the cells: `all`, or parts of their names such as `freeze,disk`. Without it,
//! `SELVAGE_GUARANTEES_SEED` selects two; CI takes that seed from the commit's hash. The logs and the object history of a failed cell are kept in `target/guarantees`.
#![allow(clippy::print_stdout, reason = "the table is the result")]

mod cell;
mod checks;
mod clients;
mod faults;
mod pushes;
mod workload;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use selvage_cluster_tests::dice::Dice;

use self::cell::Outcome;
use self::checks::GUARANTEES;
use self::faults::{CELLS, Cell};

/// Selects the cells of the short run, and determines what the writers of shared objects do.
fn seed() -> u64 {
    std::env::var("SELVAGE_GUARANTEES_SEED").map_or(156, |it| it.parse().unwrap())
}

/// The number of cells in the short run.
const SELECTED: usize = 2;

/// Cells mostly wait, so more of them than cores run at a time.
const PARALLEL: usize = 4;

#[test]
fn every_bold_sentence_of_the_manual_has_a_check_that_runs_in_some_cell() {
    let page = include_str!("../../../docs/guarantees.md");
    let bold = page.split("**").skip(1).step_by(2);
    let promised: BTreeSet<String> = bold
        .map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect();
    let checked = GUARANTEES.iter().map(|it| it.sentence.to_owned());
    assert_eq!(promised, checked.collect());

    let (guarantees, _limits) = page.split_once("\n## Limits").unwrap();
    for item in guarantees.lines().filter(|line| line.starts_with("* ")) {
        assert!(item.starts_with("* **"), "no bold sentence: {item}");
    }
    for guarantee in GUARANTEES {
        let runs = |check: &checks::Check| CELLS.iter().any(|cell| (check.applies)(cell.fault));
        let has_checks = !guarantee.checks.is_empty() && guarantee.checks.iter().all(runs);
        assert!(has_checks, "{}", guarantee.sentence);
    }
}

fn selected() -> Vec<&'static Cell> {
    let mut cells: Vec<_> = CELLS.iter().collect();
    match std::env::var("SELVAGE_GUARANTEES").as_deref() {
        Ok("all") => {}
        Ok(parts) => cells.retain(|cell| parts.split(',').any(|part| cell.name.contains(part))),
        Err(_) => {
            Dice::new(seed(), 0).shuffle(&mut cells);
            cells.truncate(SELECTED);
        }
    }
    assert!(!cells.is_empty(), "SELVAGE_GUARANTEES names no cell");
    cells
}

/// A row of the table.
struct Row {
    cell: &'static Cell,
    /// One for each guarantee; `None` if the cell could not be run to its end.
    outcomes: Option<Vec<Outcome>>,
    took: Duration,
}

fn run_all(cells: &[&'static Cell]) -> Vec<Row> {
    let (waiting, rows) = (Mutex::new(cells.iter()), Mutex::new(Vec::new()));
    let next = || waiting.lock().next().copied();
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL {
            scope.spawn(|| {
                while let Some(cell) = next() {
                    let started = Instant::now();
                    // A lab moves its thread to another host, and a panic must end only this cell.
                    let thread = std::thread::Builder::new().name(cell.name.to_owned());
                    let thread = thread.spawn(|| cell::run(cell, seed())).unwrap();
                    let outcomes = thread.join().ok();
                    let took = started.elapsed();
                    rows.lock().push(Row {
                        cell,
                        outcomes,
                        took,
                    });
                }
            });
        }
    });
    let mut rows = rows.into_inner();
    rows.sort_by_key(|row| CELLS.iter().position(|cell| cell.name == row.cell.name));
    rows
}

fn table(rows: &[Row]) -> String {
    let mut text = String::new();
    for (number, guarantee) in (1..).zip(GUARANTEES) {
        writeln!(text, "{number:2}  {}", guarantee.sentence).unwrap();
    }
    write!(
        text,
        "\n+ holds, X is broken, . does not apply\n\n{:32}",
        ""
    )
    .unwrap();
    for number in 1..=GUARANTEES.len() {
        write!(text, "{number:3}").unwrap();
    }
    for row in rows {
        write!(text, "\n{:32}", row.cell.name).unwrap();
        for outcome in row.outcomes.iter().flatten() {
            text.push_str(match outcome {
                Outcome::Holds => "  +",
                Outcome::Broken(_) => "  X",
                Outcome::NotApplicable => "  .",
            });
        }
        let note = row.outcomes.as_ref().map_or("  aborted", |_| "");
        write!(text, "{note}  {:3} s", row.took.as_secs()).unwrap();
    }
    text
}

fn failures(row: &Row) -> Vec<String> {
    let name = row.cell.name;
    let Some(outcomes) = &row.outcomes else {
        return vec![format!("{name}: aborted by the panic above")];
    };
    let failure = |(outcome, guarantee): (&Outcome, &checks::Guarantee)| match outcome {
        Outcome::Broken(why) => Some(format!("{name}: {}\n    {why}", guarantee.sentence)),
        Outcome::Holds | Outcome::NotApplicable => None,
    };
    outcomes
        .iter()
        .zip(GUARANTEES)
        .filter_map(failure)
        .collect()
}

mod needs_system {
    use super::*;

    #[weight(heavy)]
    #[test]
    fn the_guarantees_hold_under_faults() {
        let rows = run_all(&selected());
        println!("{}", table(&rows));
        let failures: Vec<String> = rows.iter().flat_map(failures).collect();
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }
}
