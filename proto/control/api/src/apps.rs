//! Applications, and what their scripts have traced.

use std::collections::BTreeMap;

use messages::v1::{AppsQuery, AppsReport};

use crate::Error;
use crate::response::{
    Application, ApplicationFailure, Applications, Deployment, Instance, Log, LogLine, Reloaded,
};

/// Asks an origin for its report. Which lines are known depends on its name, which only the report has.
#[must_use]
pub fn query(known: &BTreeMap<String, u64>) -> AppsQuery {
    AppsQuery {
        after: known.values().copied().min().unwrap_or_default(),
    }
}

/// Removes the lines that are known from the answer to a [`query`].
#[must_use]
pub fn without_known(mut report: AppsReport, known: &BTreeMap<String, u64>) -> AppsReport {
    let after = known.get(&report.origin).copied().unwrap_or_default();
    let old = u64::try_from(report.lines.len()).unwrap_or_default();
    let begin = report.last.saturating_sub(old);
    if after <= report.last {
        let skip = usize::try_from(after.saturating_sub(begin)).unwrap_or(usize::MAX);
        report.lines.drain(..skip.min(report.lines.len()));
    }
    report
}

/// The answer to a deployment. `silent` are the origins without a report.
#[must_use]
pub fn deployed(reports: &[AppsReport], silent: &[String], app: &str, version: &str) -> Deployment {
    let (mut have, mut lack) = (Vec::new(), Vec::new());
    for report in reports {
        let known = report.apps.iter().find(|it| it.name == app);
        match known.map_or("", |it| &it.version) == version {
            true => have.push(report.origin.clone()),
            false => lack.push(report.origin.clone()),
        }
    }
    have.sort();
    lack.sort();
    Deployment {
        version: version.to_owned(),
        origins: have,
        without: lack,
        silent: silent.to_vec(),
    }
}

/// The applications of these origins, and their instances. `silent` are the origins without a report.
#[must_use]
pub fn list(reports: &[AppsReport], silent: &[String]) -> Applications {
    let mut apps: BTreeMap<&str, Application> = BTreeMap::new();
    for report in reports {
        for app in &report.apps {
            let shown = apps.entry(&app.name).or_default();
            shown.name.clone_from(&app.name);
            if !app.version.is_empty() {
                shown.version = Some(app.version.clone());
            }
            if !app.failure.is_empty() {
                shown.failure = Some(ApplicationFailure {
                    origin: report.origin.clone(),
                    error: app.failure.clone(),
                });
            }
            let instances = app.instances.iter().map(|instance| Instance {
                name: instance.name.clone(),
                origin: report.origin.clone(),
                clients: instance.clients,
            });
            shown.instances.extend(instances);
        }
    }
    Applications {
        applications: apps.into_values().collect(),
        silent: silent.to_vec(),
    }
}

/// The answer to a reload, from the number of instances that each origin has restarted.
///
/// # Errors
/// An origin refuses the new files or does not answer, or no origin has the application.
pub fn reloaded(
    app: &str,
    answers: Vec<(String, Result<Reloaded, Error>)>,
) -> Result<Reloaded, Error> {
    let (mut total, mut failures) = (None::<Reloaded>, Vec::new());
    for (origin, answer) in answers {
        match answer {
            Ok(Reloaded { instances, ended }) => {
                let total = total.get_or_insert_default();
                total.instances += instances;
                total.ended += ended;
            }
            // An origin may lack an application that others have.
            Err(Error::NotFound(_)) => {}
            Err(Error::Unavailable(why)) => failures.push(format!("{origin} ({why})")),
            Err(refusal) => return Err(refusal),
        }
    }
    if !failures.is_empty() {
        return Err(Error::Unavailable(format!(
            "the reload is not confirmed by {}; instances restarted at other origins: {}",
            failures.join(", "),
            total.map_or(0, |it| it.instances)
        )));
    }
    total.ok_or_else(|| Error::NotFound(format!("there is no application {app}")))
}

/// The lines of all origins in order, and what to ask with next. A `silent` origin keeps its `known` position, so its
/// lines are neither lost nor repeated when it answers again.
#[must_use]
pub fn log(reports: &[AppsReport], silent: &[String], known: &BTreeMap<String, u64>) -> Log {
    let mut lines = Vec::new();
    for report in reports {
        lines.extend(report.lines.iter().map(|line| LogLine {
            at_ms: line.at_ms,
            origin: report.origin.clone(),
            instance: line.instance.clone(),
            text: line.text.clone(),
            failure: line.failure,
        }));
    }
    lines.sort_by_key(|line| line.at_ms);
    let places = reports
        .iter()
        .map(|report| format!("{}:{}", report.origin, report.last));
    let kept = silent
        .iter()
        .map(|origin| format!("{origin}:{}", known.get(origin).unwrap_or(&0)));
    Log {
        lines,
        next: places.chain(kept).collect::<Vec<_>>().join(","),
        silent: silent.to_vec(),
    }
}

/// Reads what [`log`] has returned as `next`: the last known line of each origin.
///
/// # Errors
/// What is expected.
pub fn places(text: &str) -> Result<BTreeMap<String, u64>, String> {
    let mut places = BTreeMap::new();
    for place in text.split(',').filter(|place| !place.is_empty()) {
        let parsed = place
            .rsplit_once(':')
            .and_then(|(origin, line)| Some((origin.to_owned(), line.parse().ok()?)));
        let Some((origin, line)) = parsed else {
            let expected = "expected ?after= with the value of \"next\" in the last answer";
            return Err(expected.into());
        };
        places.insert(origin, line);
    }
    Ok(places)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_origins_keep_their_positions_in_the_log() {
        let report = AppsReport {
            origin: "a".to_owned(),
            last: 9,
            ..AppsReport::default()
        };
        let silent = ["b", "c"].map(str::to_owned);
        let answer = log(&[report], &silent, &places("a:7,b:4,removed:2").unwrap());
        assert_eq!(answer.next, "a:9,b:4,c:0");
        assert_eq!(answer.silent, silent);
    }
}
