//! Runs an origin, and shuts it down.

use std::sync::Arc;
use std::time::Duration;

use model::OriginId;
use node::health::Condition;
use node::metrics::Calls;
use node::shutdown::Drain;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::service::InterceptorLayer;
use tower::util::MapResponseLayer;

use super::{Origin, RunError};
use crate::metrics;
use crate::watching::Watched;
use crate::webhook::spool;
use hub::Hub;
use origin_apps::Apps;
use origin_operators::Parts;
use origin_raft::{Input, Leadership, MemberState, RaftHandle};
use origin_recorder::Recorder;
use origin_service as service;
use origin_service::fms;
use origin_service::peers::SharedDirectory;
use origin_service::reports::{OwnParts, Reports, Sources};

/// Timeout for closing connections after the drain.
const CLOSING: Duration = Duration::from_secs(2);

/// Timeout for passing the last events to the other origins and the webhook.
const LAST_EVENTS: Duration = Duration::from_secs(5);

/// Timeout for storing the events that the webhook has not taken.
const LAST_SAVE: Duration = Duration::from_secs(2);

/// Timeout for another origin to take over the lead at shutdown.
const HANDING_OVER: Duration = Duration::from_secs(2);

impl Origin {
    /// Serves until `drain` starts and the shutdown is complete: another origin leads, the edges
    /// are notified, publishes have had the configured grace period to move, and the links are
    /// closed.
    ///
    /// # Errors
    /// A listener failed, or the log.
    pub fn run(self, drain: Drain) -> node::task::Boxed<'static, Result<(), RunError>> {
        Box::pin(self.serve_until(drain))
    }

    async fn serve_until(self, drain: Drain) -> Result<(), RunError> {
        let Self {
            id,
            config,
            listener,
            direct_links,
            tls,
            http,
            admin,
            admin_drain,
            operators,
            fms_admin,
            hub,
            raft,
            raft_task,
            log,
            lead,
            metrics,
            problems,
            webhook,
            followed: _followed,
            ..
        } = self;
        if let Some(tls) = &tls {
            tls.watch();
        }
        // Stops the servers at the end of the shutdown.
        let stopped = Drain::new();
        let probes = http.as_ref().map(|(_, health, _)| health.clone());
        let (health, not_ready) = match http {
            Some((server, health, not_ready)) => {
                health.started();
                let condition = health.condition("up to date with the cluster");
                node::task::spawn(watch_readiness(lead.clone(), raft.clone(), condition));
                let server = node::task::spawn(server.run(stopped.draining()));
                (Some(server), not_ready)
            }
            None => (None, Drain::new()),
        };
        // In sets, so that the tasks end with this future.
        let mut admin_server = JoinSet::new();
        if let Some(server) = admin {
            admin_server.spawn(node::task::boxed(server.run(stopped.draining())));
        }
        let mut membership = JoinSet::new();
        let leaving = either(drain.draining(), admin_drain.draining());
        membership.spawn(node::task::boxed(raft_task.run(
            log,
            leaving,
            stopped.draining(),
        )));

        let mut enabling = JoinSet::new();
        enabling.spawn(node::task::boxed(origin_raft::enable(
            raft.clone(),
            lead.clone(),
        )));
        enabling.spawn(node::task::boxed(origin_raft::enable_rooms(raft.clone())));
        let settle = origin_raft::copies::settle(raft.clone(), lead.clone(), config.folder());
        enabling.spawn(node::task::boxed(settle));
        let recorder =
            Recorder::start(&config, &hub, &raft, &lead, &problems).map_err(RunError::Recorder)?;
        metrics::of_copies(&metrics, recorder.repair().clone());
        let apps = Apps::new(
            config.apps.clone(),
            config.folder().join("apps"),
            raft.clone(),
            lead.clone(),
            node::budget::Budget::of_process(config.limits.memory),
        );
        metrics::of_apps(&metrics, apps.clone());
        let limits = &config.limits;
        let jobs = service::jobs::Service::new(raft.clone(), stopped.clone(), limits);
        let sources = Sources {
            raft: raft.clone(),
            lead: lead.clone(),
            problems: problems.clone(),
            jobs: jobs.clone(),
            own: OwnParts {
                hub: hub.clone(),
                apps: apps.clone(),
                metrics: metrics.clone(),
            },
        };
        let reports = Reports::new(sources, stopped.clone(), limits);
        if let Some(port) = fms_admin {
            let cluster = fms::Cluster::new(raft.clone(), apps.clone(), reports.clone());
            admin_server.spawn(node::task::boxed(async move {
                port.serve(cluster).await;
                Ok(())
            }));
        }
        let mut reporting = JoinSet::new();
        let members = service::cluster::report_members(raft.clone(), hub.clone());
        reporting.spawn(node::task::boxed(members));
        let directory = SharedDirectory::default();
        metrics::of_directory(&metrics, directory.clone());
        let following =
            service::following::Service::new(raft.clone(), lead.clone(), recorder.clone(), limits);
        reporting.spawn(node::task::boxed(reports.clone().retire_leases()));
        let access = service::access::Service::new(raft.clone(), reports.clone());
        let recordings =
            service::recordings::Service::new(raft.clone(), hub.clone(), recorder.clone());
        let scripts = service::apps::Service::new(apps.clone(), stopped.clone(), limits);
        metrics::of_jobs(&metrics, jobs.clone(), lead.clone());
        reporting.spawn(node::task::boxed(jobs.clone().run(lead.clone())));
        let watched = Watched {
            raft: raft.clone(),
            lead: lead.clone(),
            hub: hub.clone(),
            recorder: recorder.clone(),
            jobs: jobs.clone(),
            reports: reports.clone(),
            certificate: tls.as_ref().map(node::link::Mutual::identity),
            health: probes,
        };
        problems.record(
            &problems::Happening::OriginStarted,
            problems::Tracing::default(),
        );
        watched.watch(&config, &problems, &mut reporting);
        let (mut telling, told) = (JoinSet::new(), Drain::new());
        telling.spawn(reports.report_to_others(told.clone()));
        let (mut saving, saved) = (JoinSet::new(), Drain::new());
        if let Some(webhook) = webhook {
            saving.spawn(spool::start(
                &config.folder(),
                problems.clone(),
                saved.clone(),
            ));
            telling.spawn(node::task::boxed(webhook.run(
                problems.clone(),
                operators.clone(),
                told.clone(),
            )));
        }
        let app_files = config.folder().join("apps");
        let chat_pages = service::chat_pages::Service::new(raft.clone(), &app_files);
        reporting.spawn(operators.start(Parts {
            problems: problems.clone(),
            jobs: jobs.clone(),
            raft: raft.clone(),
            lead: lead.clone(),
            reports: reports.clone(),
            access: access.clone(),
            recordings: recordings.clone(),
            apps: scripts.clone(),
            chat_pages: chat_pages.clone(),
            app_files,
            session_gap: config.record.session_gap,
        }));
        let media = service::media::Service::new(id.clone(), hub.clone(), recorder.clone());
        reporting.spawn(node::task::boxed(media.clone().serve_direct(direct_links)));
        let (local, pipe) = node::link::duplex(raft.name());
        raft.addresses().set_local(local);
        let incoming = futures_util::stream::select(
            listener.incoming(),
            node::link::Listener::duplex(pipe).incoming(),
        );
        let member = raft.clone();
        let grpc = node::link::server(&config.link)
            .layer(node::telemetry::Extract)
            .layer(Calls::answered(&metrics))
            .layer(MapResponseLayer::new(|answer: axum::http::Response<_>| {
                answer.map(Body::new)
            }))
            .layer(InterceptorLayer::new(move |call| {
                member.rivals().admit(call)
            }))
            .add_service(media.server())
            .add_service(recordings.server())
            .add_service(operators.server())
            .add_service(service::peers::Service::server(
                directory.clone(),
                reports.clone(),
                limits,
            ))
            .add_service(service::detours::Service::server(
                raft.clone(),
                stopped.clone(),
            ))
            .add_service(service::tunnels::Service::server(stopped.clone(), limits))
            .add_service(scripts.server())
            .add_service(service::shared::Service::server(raft.clone(), limits))
            .add_service(service::raft::Service::server(raft.clone(), limits))
            .add_service(service::cluster::Service::server(
                raft.clone(),
                recorder.repair().clone(),
                chat_pages.clone(),
            ))
            .add_service(chat_pages.server())
            .add_service(service::leases::Service::server(raft.clone()))
            .add_service(jobs.server())
            .add_service(reports.server())
            .add_service(access.server())
            .add_service(following.server())
            .serve_with_incoming_shutdown(incoming, stopped.draining());
        tokio::pin!(grpc);
        let shutdown = Shutdown {
            id,
            not_ready,
            raft,
            lead,
            hub,
            grace: config.drain_grace,
            directory,
        };
        let shutdown = async {
            either(drain.draining(), admin_drain.draining()).await;
            problems.leave();
            // Scripts save their state through this origin, so they end before it leaves the Raft log.
            apps.stop().await;
            shutdown.run().await;
            tokio::join!(recorder.stop(), apps.until_released());
            told.start();
            let _ = tokio::time::timeout(LAST_EVENTS, telling.join_all()).await;
            saved.start();
            let _ = tokio::time::timeout(LAST_SAVE, saving.join_all()).await;
            stopped.start();
        };
        let mut member_ended = None;
        let served = tokio::select! {
            served = &mut grpc => served.map_err(RunError::Grpc),
            Some(ended) = membership.join_next() => {
                member_ended = Some(ended);
                Ok(())
            }
            () = shutdown => match tokio::time::timeout(CLOSING, grpc).await {
                Ok(served) => served.map_err(RunError::Grpc),
                // The remaining connections are aborted.
                Err(_) => Ok(()),
            },
        };
        stopped.start();
        if member_ended.is_none() {
            member_ended = membership.join_next().await;
        }
        // A failed log is the cause of any other failure.
        if let Some(Ok(Err(error))) = member_ended {
            return Err(RunError::Raft(error));
        }
        let Some(health) = health else {
            return served;
        };
        match health.await {
            Ok(Err(error)) => served.and(Err(RunError::Http(error))),
            Ok(Ok(())) | Err(_) => served,
        }
    }
}

/// Resolves with the first of two futures.
async fn either(one: impl Future<Output = ()>, other: impl Future<Output = ()>) {
    tokio::select! {
        () = one => {}
        () = other => {}
    }
}

/// The steps of a shutdown.
struct Shutdown {
    id: OriginId,
    /// Ends the readiness.
    not_ready: Drain,
    raft: RaftHandle,
    lead: watch::Receiver<Leadership>,
    hub: Arc<Hub>,
    /// Time for publishes to move to other origins.
    grace: Duration,
    directory: SharedDirectory,
}

impl Shutdown {
    async fn run(self) {
        self.not_ready.start();
        tracing::info!(origin = %self.id, published = self.hub.published(), "draining");
        // First, so that requests of the edges are answered elsewhere from then on.
        hand_over_lead(&self.raft, self.lead).await;
        self.hub.drain();
        let _ = tokio::time::timeout(self.grace, self.hub.until_unpublished()).await;
        self.hub.links().close();
        tracing::debug!(peers = ?self.directory.counts(), "closing the directory of peers");
        self.directory.close();
    }
}

/// Asks another origin to lead, and waits until it does. A single voter keeps the lead.
async fn hand_over_lead(raft: &RaftHandle, mut lead: watch::Receiver<Leadership>) {
    if raft.send(Input::Leave).await.is_err() {
        return;
    }
    let has_successor = match raft.status(false).await {
        Ok(status) => status.members.iter().filter(|member| member.voter).count() > 1,
        Err(_) => false,
    };
    if has_successor {
        let elsewhere = lead.wait_for(|lead| !lead.here);
        let _ = tokio::time::timeout(HANDING_OVER, elsewhere).await;
    }
}

/// Keeps the readiness up to date: an origin is ready while it votes and has applied the latest
/// entries.
async fn watch_readiness(
    mut lead: watch::Receiver<Leadership>,
    raft: RaftHandle,
    condition: Condition,
) {
    let mut problem_changes = raft.problem_changes();
    loop {
        let Leadership { leader, state, .. } = *lead.borrow_and_update();
        let why = match (state, leader) {
            (MemberState::UpToDate, _) => None,
            (MemberState::Removed, _) => Some("it was removed from the cluster"),
            (_, None) => Some("no leader is known"),
            (MemberState::Learner, Some(_)) => Some("it does not vote yet"),
            (MemberState::NotJoined | MemberState::Behind, Some(_)) => {
                Some("it has not applied the latest entries")
            }
        };
        match (why, raft.problem()) {
            (None, _) => condition.hold(),
            (Some(why), problem) if problem.is_empty() => condition.break_with(why),
            (Some(_), problem) => condition.break_with(problem),
        }
        tokio::select! {
            changed = lead.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            () = raft.problem_changed(&mut problem_changes) => {}
        }
    }
}
