//! `selvage scale`: sets the number of edges in Kubernetes. The Helm chart runs it in Jobs.
//!
//! Helm must not own a number that the autoscaler or `kubectl scale` also writes. Helm 3 would reset it, and Helm 4
//! would fail with a conflict. So the chart's Deployments have no `replicas`, and this command sets them.

mod api;
pub(crate) mod secret;

use std::process::ExitCode;

use serde_json::{Value, json};

use self::api::{Api, MANAGER};
use cli_exit::{self as exit, Failure};

/// Set the number of edges in Kubernetes, from inside a pod.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Flags {
    /// A Deployment, and its number of pods.
    #[arg(long, value_name = "NAME=N", value_parser = count)]
    exactly: Vec<(String, u64)>,
    /// A Deployment, and its least number of pods.
    #[arg(long, value_name = "NAME=N", value_parser = count)]
    at_least: Vec<(String, u64)>,
    /// A Deployment with an autoscaler of the same name, and its minimum outside of events.
    #[arg(long, value_name = "NAME=N", value_parser = count)]
    autoscaled: Option<(String, u64)>,
    /// A higher minimum between two times, in seconds since 1970.
    #[arg(long, value_name = "FROM,UNTIL,N", value_parser = event, requires = "autoscaled")]
    event: Vec<Event>,
}

#[derive(Clone, Copy, Debug)]
struct Event {
    from: u64,
    until: u64,
    minimum: u64,
}

fn is_name(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    name.starts_with(char::is_alphanumeric) && name.bytes().all(fits)
}

fn count(text: &str) -> Result<(String, u64), String> {
    let parts = text.split_once('=').filter(|(name, _)| is_name(name));
    let parsed = parts.and_then(|(name, count)| Some((name.to_owned(), count.parse().ok()?)));
    parsed.ok_or_else(|| "expected a name and a number, such as media-edge=2".to_owned())
}

fn event(text: &str) -> Result<Event, String> {
    let numbers: Result<Vec<u64>, _> = text.split(',').map(str::parse).collect();
    match numbers.as_deref() {
        Ok(&[from, until, minimum]) if from < until => Ok(Event {
            from,
            until,
            minimum,
        }),
        _ => Err("expected a time, a later time and a number".to_owned()),
    }
}

/// The autoscaler's minimum at a time.
fn minimum(usual: u64, events: &[Event], now: u64) -> u64 {
    let running = events
        .iter()
        .filter(|it| (it.from..it.until).contains(&now));
    running.map(|event| event.minimum).fold(usual, u64::max)
}

/// Runs the command.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(async {
        let api = Api::of_pod()?;
        for (name, count) in &flags.exactly {
            scale(&api, name, |_| *count).await?;
        }
        let mut least = flags.at_least.clone();
        if let Some((name, usual)) = &flags.autoscaled {
            let count = minimum(*usual, &flags.event, node::clock::since_1970().as_secs());
            set_minimum(&api, name, count).await?;
            // The autoscaler takes 15 s to notice, and leaves a Deployment without pods alone.
            least.push((name.clone(), count));
        }
        for (name, count) in &least {
            scale(&api, name, |now| now.max(*count)).await?;
        }
        Ok(())
    })
}

async fn scale(api: &Api, name: &str, wanted: impl Fn(u64) -> u64) -> Result<(), Failure> {
    // Zero is left out.
    let replicas = |scale: &Value| scale["spec"]["replicas"].as_u64().unwrap_or(0);
    let path = api.path("apis/apps/v1", &format!("deployments/{name}/scale"));
    let change = |scale: &Value| {
        let count = wanted(replicas(scale));
        (count != replicas(scale)).then(|| json!({"spec": {"replicas": count}}))
    };
    let count = replicas(&api.update(&path, change).await?);
    exit::print(&format!("deployment={name} replicas={count}\n"))
}

async fn set_minimum(api: &Api, name: &str, count: u64) -> Result<(), Failure> {
    let path = api.path(
        "apis/autoscaling/v2",
        &format!("horizontalpodautoscalers/{name}"),
    );
    let change = |scaler: &Value| {
        (scaler["spec"]["minReplicas"] != count).then(|| json!({"spec": {"minReplicas": count}}))
    };
    api.update(&path, change).await?;
    // The chart has this field, and Helm 4 refuses to change a field that has another manager.
    api.update(&path, disown).await?;
    exit::print(&format!("autoscaler={name} minimum={count}\n"))
}

/// The patch after which this command manages no field of an object.
fn disown(object: &Value) -> Option<Value> {
    let all = object["metadata"]["managedFields"].as_array()?;
    let others: Vec<_> = all.iter().filter(|it| it["manager"] != MANAGER).collect();
    (others.len() < all.len()).then(|| json!({"metadata": {"managedFields": others}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_minimum_of_the_running_events_counts() {
        let events = ["10,20,5", "15,30,8", "0,100,1"].map(|text| event(text).unwrap());
        let found = [9, 10, 15, 20, 30].map(|now| minimum(2, &events, now));
        assert_eq!(found, [2, 5, 8, 8, 2]);
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for text in ["20,10,5", "10,20", "10,20,5,1", "a,b,c"] {
            assert!(event(text).is_err(), "{text}");
        }
        for text in ["edge", "=2", "edge=-1", "../secrets=1", "..=1"] {
            assert!(count(text).is_err(), "{text}");
        }
    }
}
