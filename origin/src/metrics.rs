//! The metrics of an origin.

use std::sync::Arc;

use model::StreamKey;
use node::metrics::{About, Metrics, Named, PerStream, Settings, catch_up, level};
use tokio::sync::watch;

use hub::Hub;
use origin_apps::Apps;
use origin_raft::{Leadership, RaftHandle};
use origin_service::peers::SharedDirectory;

/// Metrics of the hub.
pub(crate) fn of_hub(metrics: &Metrics, hub: &Arc<Hub>) {
    let links = metrics.gauge("selvage_links", "Media connections from edges.");
    let streams = metrics.gauge(
        "selvage_origin_streams",
        "Streams that are published or watched at this origin.",
    );
    let published = metrics.gauge(
        "selvage_origin_streams_published",
        "Streams that are published at this origin, or within `publish_grace`.",
    );
    let backlog = metrics.gauge(
        "selvage_origin_backlog_bytes",
        "Memory of the backlogs of all streams.",
    );
    let frames = metrics.counters(
        "selvage_origin_frames_total",
        "Media frames: `taken` into a backlog, `sent` to edges, `ignored` as duplicates or for \
         lack of a publish, and `skipped` because an edge lagged.",
        &["what"],
    );
    let bytes = metrics.counters(
        "selvage_origin_media_bytes_total",
        "Payload of the media frames received from edges (`in`) and sent to them (`out`).",
        &["direction"],
    );
    let batches = metrics.counter(
        "selvage_origin_batches_sent_total",
        "Batches of frames sent to edges.",
    );
    let shed = metrics.counter(
        "selvage_origin_backlogs_shed_total",
        "Backlogs dropped because `limits.backlog_total` was reached.",
    );
    let recorded = metrics.counter(
        "selvage_origin_recorded_bytes_total",
        "Bytes of recordings written to the disk.",
    );
    let faulted = metrics.counter(
        "selvage_origin_links_faulted_total",
        "Media connections closed because the edge violated the protocol.",
    );
    let hub = Arc::clone(hub);
    metrics.on_scrape(move || {
        links.set(level(hub.links().count()));
        streams.set(level(hub.streams()));
        published.set(level(hub.published()));
        backlog.set(level(hub.bytes()));
        let counted = hub.counters();
        for (what, counter) in [
            ("taken", &counted.frames_in),
            ("sent", &counted.frames_out),
            ("ignored", &counted.frames_ignored),
            ("skipped", &counted.frames_skipped),
        ] {
            catch_up(&frames.with_label_values(&[what]), counter.get());
        }
        for (direction, counter) in [("in", &counted.bytes_in), ("out", &counted.bytes_out)] {
            catch_up(&bytes.with_label_values(&[direction]), counter.get());
        }
        catch_up(&batches, counted.batches_out.get());
        catch_up(&shed, counted.backlogs_shed.get());
        catch_up(&recorded, counted.recorded_bytes.get());
        catch_up(&faulted, counted.links_faulted.get());
        std::future::ready(())
    });
}

/// Metrics of single streams, if configured.
pub(crate) fn of_streams(metrics: &Metrics, settings: Settings, hub: &Arc<Hub>) {
    let about = [
        About {
            name: "selvage_stream_published",
            help: "1 while the stream is published at this origin, or within `publish_grace`. Needs \
             `metrics.streams`.",
            grows: false,
        },
        About {
            name: "selvage_stream_edges",
            help: "Edges that receive the stream from this origin. Needs `metrics.streams`.",
            grows: false,
        },
        About {
            name: "selvage_stream_frames_total",
            help: "Media frames added to the backlog of the stream. Needs `metrics.streams`.",
            grows: true,
        },
        About {
            name: "selvage_stream_media_bytes_total",
            help: "Payload of the frames of the stream. Needs `metrics.streams`.",
            grows: true,
        },
    ];
    let Some(streams) = PerStream::new(metrics, settings, about) else {
        return;
    };
    let hub = Arc::clone(hub);
    metrics.on_scrape(move || {
        let present = hub.each_stream().into_iter().map(|(key, figures)| {
            let values = [
                u64::from(figures.published),
                figures.edges as u64,
                figures.frames,
                figures.bytes,
            ];
            (named(&key), values)
        });
        streams.show(&present.collect());
        std::future::ready(())
    });
}

fn named(key: &StreamKey) -> Named {
    Named {
        vhost: key.at.vhost.to_string(),
        app: key.at.app.to_string(),
        instance: key.at.instance.to_string(),
        stream: key.name.to_string(),
    }
}

/// Metrics of the cluster.
pub(crate) fn of_raft(metrics: &Metrics, raft: &RaftHandle, lead: &watch::Receiver<Leadership>) {
    let running = metrics.gauge(
        "selvage_raft_member",
        "1 if this origin is a member of the cluster.",
    );
    let leads = metrics.gauge("selvage_raft_leader", "1 if this origin is the leader.");
    let known = metrics.gauge(
        "selvage_raft_leader_known",
        "1 if this origin knows a leader.",
    );
    let term = metrics.gauge("selvage_raft_term", "The current Raft term.");
    let index = metrics.gauges(
        "selvage_raft_index",
        "Index of the newest entry in this origin's Raft log (`last`), of the newest `committed` \
         entry, and of the newest `applied` entry.",
        &["state"],
    );
    let members = metrics.gauges(
        "selvage_raft_members",
        "Members of the cluster, with the role `voter` or `learner`.",
        &["role"],
    );
    let silent = metrics.gauge(
        "selvage_raft_voters_silent",
        "Voters that do not answer the leader, for example because they have no pod. 0 at \
         origins that are not the leader.",
    );
    let lag = metrics.gauge(
        "selvage_raft_follower_lag_entries",
        "Raft log entries by which the slowest member lags the leader. 0 at origins that are not \
         the leader.",
    );
    let queued = metrics.gauge(
        "selvage_raft_commands_queued",
        "Commands that wait at this origin to be proposed.",
    );
    let attached = metrics.gauge(
        "selvage_edges_attached",
        "Edges that use this origin for shared objects and claims.",
    );
    let ledger = metrics.gauges(
        "selvage_ledger_entries",
        "Entries of the replicated state. The kind is `edge`, `session`, `object`, `stream` or \
         `instance`.",
        &["kind"],
    );
    let weight = metrics.gauge("selvage_ledger_object_bytes", "Size of all shared objects.");
    let (raft, lead) = (raft.clone(), lead.clone());
    metrics.on_scrape(move || {
        let raft = raft.clone();
        let Leadership { leader, here, .. } = *lead.borrow();
        leads.set(i64::from(here));
        known.set(i64::from(leader.is_some()));
        let (running, term, lag, queued) =
            (running.clone(), term.clone(), lag.clone(), queued.clone());
        let (index, members, attached) = (index.clone(), members.clone(), attached.clone());
        let (ledger, weight, silent) = (ledger.clone(), weight.clone(), silent.clone());
        async move {
            let Ok(status) = raft.status(false).await else {
                running.set(0);
                return;
            };
            running.set(i64::from(!status.blank));
            term.set(level(status.term));
            for (state, at) in [
                ("last", status.last),
                ("committed", status.committed),
                ("applied", status.applied),
            ] {
                index.with_label_values(&[state]).set(level(at));
            }
            let voters = status.members.iter().filter(|member| member.voter).count();
            for (role, count) in [
                ("voter", voters),
                ("learner", status.members.len() - voters),
            ] {
                members.with_label_values(&[role]).set(level(count));
            }
            let others = status.members.iter().filter(|it| it.node != status.node);
            let absent = others.filter(|it| it.voter && !it.active).count();
            silent.set(if here { level(absent) } else { 0 });
            let behind = |member: &fabric::v1::Member| status.last.saturating_sub(member.matched);
            let last = status.members.iter().map(behind).max();
            lag.set(if here { level(last.unwrap_or(0)) } else { 0 });
            queued.set(level(status.queued));
            attached.set(level(status.attached));
            let counts = status.counts.unwrap_or_default();
            for (kind, count) in [
                ("edge", counts.edges),
                ("session", counts.sessions),
                ("object", counts.objects),
                ("stream", counts.streams),
                ("instance", counts.instances),
            ] {
                ledger.with_label_values(&[kind]).set(level(count));
            }
            weight.set(level(counts.object_bytes));
        }
    });
}

/// Metrics of applications.
pub(crate) fn of_apps(metrics: &Metrics, apps: Apps) {
    let instances = metrics.gauge(
        "selvage_app_instances",
        "Instances of applications that run here.",
    );
    let clients = metrics.gauge(
        "selvage_app_clients",
        "Clients of the instances of applications that run here.",
    );
    let failures = metrics.counter(
        "selvage_app_failures_total",
        "Errors in the scripts of applications at this origin.",
    );
    metrics.on_scrape(move || {
        let (running, connected, failed) = apps.counts();
        instances.set(level(running));
        clients.set(level(connected));
        catch_up(&failures, failed);
        std::future::ready(())
    });
}

/// Metrics of the scheduler of jobs. Only the leader's decisions count.
pub(crate) fn of_jobs(
    metrics: &Metrics,
    jobs: origin_service::jobs::Service,
    lead: watch::Receiver<Leadership>,
) {
    let unserved = metrics.gauge(
        "selvage_jobs_without_worker",
        "Jobs with the error `no_worker`, which no edge can run. 0 at origins that are not the \
         leader.",
    );
    metrics.on_scrape(move || {
        let is_leader = lead.borrow().here;
        unserved.set(level(if is_leader {
            jobs.states()
                .iter()
                .filter_map(reports::Job::lacks_worker)
                .count()
        } else {
            0
        }));
        std::future::ready(())
    });
}

/// Metrics of the copies of recordings.
pub(crate) fn of_copies(metrics: &Metrics, repair: origin_recorder::Repair) {
    let missing = metrics.gauge(
        "selvage_recording_copies_missing",
        "Copies of recording segments that this origin has yet to make, at other origins or in the object store.",
    );
    let unverified = metrics.gauge(
        "selvage_recording_segments_unverified",
        "New or changed recording segments that this origin has found and has yet to verify.",
    );
    let comparisons = metrics.counter(
        "selvage_recording_comparisons_total",
        "Times that this origin has listed the segments of a recording for the repair, because \
         digests were not enough.",
    );
    metrics.on_scrape(move || {
        let health = repair.report.health(0);
        missing.set(level(health.missing));
        unverified.set(level(health.unverified));
        catch_up(&comparisons, repair.passes.comparisons());
        std::future::ready(())
    });
}

/// Metrics of the directory of peers.
pub(crate) fn of_directory(metrics: &Metrics, directory: SharedDirectory) {
    let shown = metrics.counters(
        "selvage_directory_lookups_total",
        "Lookups of RTMFP peers: `asked` by edges, with the result `hit` or `miss`, and \
         `forwarded` to the peer's edge. `left_out` counts peers that did not fit into the \
         directory.",
        &["what"],
    );
    let groups = metrics.gauges(
        "selvage_directory_groups",
        "RTMFP `groups` in the cluster, and their `members`.",
        &["what"],
    );
    let neighbours = metrics.counter(
        "selvage_directory_group_neighbours_total",
        "Members of RTMFP groups that were told of a new neighbour.",
    );
    metrics.on_scrape(move || {
        let counted = directory.counts();
        for (what, counted) in [
            ("asked", counted.lookups),
            ("hit", counted.hits),
            ("miss", counted.misses),
            ("forwarded", counted.forwarded),
            ("left_out", counted.left_out),
        ] {
            catch_up(&shown.with_label_values(&[what]), counted);
        }
        catch_up(&neighbours, counted.neighbours);
        let (count, members) = directory.groups();
        groups.with_label_values(&["groups"]).set(level(count));
        groups.with_label_values(&["members"]).set(level(members));
        std::future::ready(())
    });
}
