//! `selvage so trace`, and pages that do the same: tracers at several edges print the same history, and continue
//! while servers are killed.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::browser::browse;
use selvage_cluster_tests::lab::{Cluster, Dev, Process, until_costly};

/// The timeout for rare events of tracers.
const LONG: Duration = Duration::from_secs(90);

/// Tracers, each with its own slot.
struct Tracers {
    /// `selvage so trace`.
    processes: Vec<Process>,
    /// Tabs of one browser, which print the same lines behind their number.
    tabs: Option<(Process, usize)>,
}

/// What a tab does. NUMBER is its own, URLS are those of the edges.
const TAB: &str = r#"async () => {
    const { MultiConnection, SharedObject } = await import("/selvage/client/index.js");
    const multi = new MultiConnection();
    await multi.connect([URLS]);
    const object = SharedObject.getRemote("trace");
    // `data` has what is written before it is decided. So a stamp follows when the last one is.
    let isDecided = true;
    object.addEventListener("sync", ({ changes }) => {
        for (const { code, name = "" } of changes) {
            console.log("NUMBER", object.version, code, name, object.data[name] ?? "");
            isDecided ||= name === "Object_NUMBER";
        }
    });
    await object.connect(multi);
    setInterval(() => {
        if (isDecided) {
            isDecided = false;
            object.setProperty("Object_NUMBER", Date.now());
        }
    }, 250);
}"#;

/// A line of a tracer's output.
#[derive(Clone, Debug, PartialEq)]
struct Line {
    version: u32,
    code: String,
    slot: String,
    value: Option<f64>,
}

impl Tracers {
    /// Starts tracers with these addresses.
    fn start(addresses: &[Vec<String>]) -> Self {
        let processes = addresses
            .iter()
            .enumerate()
            .map(|(number, urls)| {
                let slot = format!("Object_{number}");
                let mut args = vec!["so".to_owned(), "trace".to_owned()];
                args.extend_from_slice(urls);
                args.extend(["--slot", &slot, "--every", "0.25"].map(str::to_owned));
                Process::selvage(&format!("tracer {number}"), &args)
            })
            .collect();
        Self {
            processes,
            tabs: None,
        }
    }

    /// Opens a tab for each of these addresses.
    fn open_tabs(&mut self, addresses: &[Vec<String>]) {
        let mut script = String::from("const open = [];\n");
        for (tab, urls) in addresses.iter().enumerate() {
            let number = (self.processes.len() + tab).to_string();
            let list: Vec<_> = urls
                .iter()
                .map(|url| format!("{:?}", url.replace("rtmp://", "ws://")))
                .collect();
            let page = urls[0].replace("rtmp://", "http://");
            let tab = TAB
                .replace("NUMBER", &number)
                .replace("URLS", &list.join(", "));
            let page = page.replace("/live", "/selvage/client/index.js");
            // This document has no policy, so it may connect to all edges.
            script.push_str(&format!(
                r#"{{
                const page = await browser.newPage();
                page.on("pageerror", (error) => {{ throw error; }});
                page.on("console", (message) => console.log(message.text()));
                await page.goto("{page}");
                open.push(page.evaluate({tab}));
            }}
            "#
            ));
        }
        script.push_str("await Promise.all(open);\nawait new Promise(() => {});");
        self.tabs = Some((browse(&script), addresses.len()));
    }

    fn count(&self) -> usize {
        self.processes.len() + self.tabs.as_ref().map_or(0, |(_, tabs)| *tabs)
    }

    fn lines(&self, tracer: usize) -> Vec<Line> {
        let whole = |said: &str| said[..said.rfind('\n').map_or(0, |end| end + 1)].to_owned();
        if let Some(process) = self.processes.get(tracer) {
            return whole(&process.stdout()).lines().map(parse).collect();
        }
        let (browser, _) = self.tabs.as_ref().unwrap();
        let number = format!("{tracer} ");
        whole(&browser.stdout())
            .lines()
            .filter_map(|line| line.strip_prefix(&number))
            .map(parse)
            .collect()
    }

    /// Waits until every tracer has written this many new stamps, and has received as many of
    /// each other.
    #[track_caller]
    fn go_on(&mut self, what: &str, stamps: usize) -> Duration {
        let started = Instant::now();
        let all = self.count();
        let before: Vec<_> = (0..all).map(|tracer| self.counts(tracer)).collect();
        until_costly(&format!("{what}: all tracers go on"), LONG, || {
            let tabs = self.tabs.iter_mut().map(|(browser, _)| browser);
            for process in self.processes.iter_mut().chain(tabs) {
                let ended = process.ended();
                assert!(ended.is_none(), "{what}: {ended:?}\n{}", process.tail());
            }
            (0..all)
                .all(|tracer| {
                    let now = self.counts(tracer);
                    (0..all).all(|slot| now[slot] >= before[tracer][slot] + stamps)
                })
                .then_some(())
        });
        started.elapsed()
    }

    /// The number of stamps of each slot that a tracer has received.
    fn counts(&self, tracer: usize) -> Vec<usize> {
        let mut counts = vec![0; self.count()];
        for line in self.lines(tracer) {
            let number = line.slot.strip_prefix("Object_");
            if let Some(number) = number.and_then(|number| number.parse::<usize>().ok()) {
                counts[number] += usize::from(line.code == "change" || line.code == "success");
            }
        }
        counts
    }

    /// Checks that no version and no stamp went back, no stamp was repeated, and equal versions
    /// had equal content.
    ///
    /// Changes that a tracer receives during its own write have the version before it. So only
    /// versions with a single line, followed by the next version, are compared. Returns how many lines
    /// agree with another tracer's.
    #[track_caller]
    fn compare(&self) -> usize {
        let mut known: BTreeMap<u32, (Line, usize)> = BTreeMap::new();
        let mut versions = Vec::new();
        let mut agreed = 0;
        for tracer in 0..self.count() {
            let lines = self.lines(tracer);
            let mut newest: BTreeMap<&str, f64> = BTreeMap::new();
            let mut last = 0;
            for (place, line) in lines.iter().enumerate() {
                let around = &lines[place.saturating_sub(3)..=place];
                assert!(
                    line.version >= last,
                    "tracer {tracer} went back: {around:?}"
                );
                let alone = line.version == last + 1
                    && lines
                        .get(place + 1)
                        .is_some_and(|next| next.version > line.version);
                last = line.version;
                let Some(value) = line.value else {
                    continue;
                };
                let before = newest.insert(&line.slot, value);
                assert!(
                    before.is_none_or(|before| before < value),
                    "tracer {tracer} saw {value} after {before:?}: {around:?}"
                );
                if !alone {
                    continue;
                }
                let (first, other) = known.entry(last).or_insert_with(|| (line.clone(), tracer));
                assert_eq!(
                    (&first.slot, first.value),
                    (&line.slot, line.value),
                    "version {last} at tracer {other} and at tracer {tracer}: {around:?}"
                );
                agreed += usize::from(*other != tracer);
            }
            versions.push(last);
        }
        println!("the tracers are at the versions {versions:?}; {agreed} lines agree");
        agreed
    }

    /// Compares the tracers until enough lines agree. On a busy machine more writes overlap, so it
    /// takes longer.
    #[track_caller]
    fn judge(&self) {
        until_costly("100 lines could be compared", LONG, || {
            (self.compare() > 100).then_some(())
        });
    }
}

/// `12 change Object_7 1700000000000 (was 1600000000000)`.
fn parse(line: &str) -> Line {
    let words: Vec<&str> = line.split(' ').collect();
    let word = |place: usize| words.get(place).copied().unwrap_or_default();
    Line {
        version: word(0)
            .parse()
            .unwrap_or_else(|_| panic!("what is {line:?}?")),
        code: word(1).to_owned(),
        slot: word(2).to_owned(),
        value: word(3).parse().ok(),
    }
}

#[test]
fn four_tracers_at_two_edges_of_a_development_cluster_print_one_history() {
    let mut dev = Dev::start(3, 2);
    let urls: Vec<Vec<String>> = (0..4)
        .map(|tracer| vec![format!("rtmp://{}/live", dev.rtmp(tracer % 2))])
        .collect();
    let mut tracers = Tracers::start(&urls);
    tracers.go_on("the beginning", 3);
    // From here on all tracers are connected, so each receives every version separately.
    let newest = |tracers: &Tracers| {
        let mut lines = tracers.lines(0).into_iter();
        let line = lines.rfind(|line| line.code == "change").unwrap();
        (line.slot, line.value)
    };
    let from = newest(&tracers);
    tracers.go_on("the middle", 20);
    let to = newest(&tracers);
    // A change that arrives during the tracer's own write has an older version, so stamps mark the range.
    let history = |tracer: usize| {
        until_costly("the tracer has the last stamp", LONG, || {
            let lines = tracers.lines(tracer).into_iter();
            let stamps: Vec<_> = lines.map(|line| (line.slot, line.value)).collect();
            let at = |stamp| stamps.iter().position(|it| it == stamp);
            Some(stamps[at(&from)?..at(&to)?].to_vec())
        })
    };
    let first = history(0);
    assert!(first.len() > 40, "{first:?}");
    for tracer in 1..4 {
        assert_eq!(history(tracer), first, "of tracer {tracer}");
    }
    println!("{} versions are one history for all four", first.len());
    tracers.judge();
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn tracers_and_pages_continue_when_any_origin_or_one_edge_is_killed() {
        // A page of one edge also connects to the other.
        let pages = "[http]\npages = ['*']\n";
        let mut cluster = Cluster::with_config(3, "", 2, pages);
        let urls: Vec<Vec<String>> = (0..4)
            .map(|tracer| {
                [tracer % 2, (tracer + 1) % 2]
                    .map(|edge| format!("rtmp://{}/live", cluster.edges[edge].addr))
                    .to_vec()
            })
            .collect();
        let mut tracers = Tracers::start(&urls);
        tracers.open_tabs(&urls);
        tracers.go_on("the beginning", 3);
        for origin in [0, 1, 2] {
            cluster.origins[origin].process.kill();
            let what = format!("origin-{origin} is killed");
            let took = tracers.go_on(&what, 3);
            println!("{what}: three more stamps of each at each after {took:?}");
            cluster.origins[origin].start_again();
            tracers.go_on(&format!("origin-{origin} is back"), 3);
        }
        cluster.edges[1].process.kill();
        let took = tracers.go_on("edge-1 is killed", 5);
        println!("edge-1 is killed: five more stamps of each at each after {took:?}");
        tracers.judge();
    }
}
