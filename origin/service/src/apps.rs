//! Applications for edges.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::apps_server::{Apps as AppsService, AppsServer};
use fabric::v1::to_app::Event;
use fabric::v1::{
    self, AppList, AppReload, AppReloaded, AppsQuery, AppsReport, FromApps, IngestFrame,
    IngestReport, PipeData, ToApp, ToApps,
};
use model::{AppInstance, AppName, InstanceName, NameError, VhostName};
use node::shutdown::Drain;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::slots::Slots;
use origin_apps::{Apps, ClientRef, EdgeLink, Inbox, ToInstance};
use origin_config::limits::Limits;

/// Bytes of the actions of one message, which its last action may exceed.
const MESSAGE_BYTES: usize = 256 << 10;

const _: () = assert!(
    MESSAGE_BYTES + script::limits::ACTION_BYTES_MAX + (512 << 10) <= GRPC_MESSAGE_MAX,
    "a message must fit into the link, with the numbers of its clients"
);

/// Messages in front of HTTP/2.
const OUT_QUEUE: usize = 4;

/// Serves edges. Clones are the same.
#[derive(Clone)]
pub struct Service {
    apps: Apps,
    links: Arc<AtomicU64>,
    stopped: Drain,
    serving: Slots,
}

impl Service {
    /// Serves until `stopped`.
    pub fn new(apps: Apps, stopped: Drain, limits: &Limits) -> Self {
        let links = Arc::default();
        Self {
            apps,
            links,
            stopped,
            serving: Slots::per_link(limits),
        }
    }

    pub const fn apps(&self) -> &Apps {
        &self.apps
    }

    pub fn server(self) -> AppsServer<Self> {
        AppsServer::new(self)
            .max_decoding_message_size(GRPC_MESSAGE_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_MAX)
    }

    fn introduce(&self) -> FromApps {
        let names = self.apps.library().names().borrow().clone();
        let apps = AppList {
            origin: self.apps.origin().to_owned(),
            names: names.into_iter().collect(),
            // Edges look for instances at other origins in both cases.
            ending: *self.apps.ending().borrow() || *self.apps.cut_off().borrow(),
        };
        FromApps {
            apps: Some(apps),
            actions: Vec::new(),
        }
    }

    /// Passes on what clients do, until the edge is gone.
    async fn read(&self, link: EdgeLink, mut incoming: Streaming<ToApps>) {
        let mut inboxes: HashMap<u64, Inbox> = HashMap::new();
        let mut is_known = false;
        loop {
            let message = tokio::select! {
                biased;
                () = link.overrun() => break,
                message = incoming.message() => message,
            };
            let Ok(Some(ToApps { events, .. })) = message else {
                break;
            };
            if !std::mem::replace(&mut is_known, true) {
                self.apps.pipes().add(link.clone());
            }
            for ToApp { client, event } in events {
                if let Some(event) = event {
                    self.handle(&link, &mut inboxes, client, event);
                }
            }
        }
        self.apps.pipes().remove(&link);
        // Each instance learns it once.
        for inbox in inboxes.into_values() {
            inbox.send(ToInstance::EdgeLost(link.number));
        }
    }

    fn handle(
        &self,
        link: &EdgeLink,
        inboxes: &mut HashMap<u64, Inbox>,
        number: u64,
        event: Event,
    ) {
        let client = ClientRef {
            link: link.clone(),
            number,
        };
        if let Event::Entered(entered) = event {
            match entered.at.clone().map(instance) {
                Some(Ok(at)) => {
                    if let Some(inbox) = self.apps.enter(&at, client, entered) {
                        inboxes.insert(number, inbox);
                    }
                }
                Some(Err(_)) | None => client.reject("There is no such application."),
            }
            return;
        }
        let is_over = matches!(event, Event::Left(_));
        let inbox = inboxes.get(&number);
        // The edge presents the client again if its instance has ended.
        let is_lost = inbox.is_some_and(|it| !it.send_client(client, event));
        if is_over || is_lost {
            inboxes.remove(&number);
        }
    }
}

fn instance(at: v1::AppInstance) -> Result<AppInstance, NameError> {
    Ok(AppInstance {
        instance: InstanceName::new(&at.instance)?,
        app: AppName::new(&at.app)?,
        vhost: VhostName::new(&at.vhost)?,
    })
}

#[tonic::async_trait]
impl AppsService for Service {
    type ServeStream = Pin<Box<dyn Stream<Item = Result<FromApps, Status>> + Send>>;
    type IngestStream = Pin<Box<dyn Stream<Item = Result<IngestFrame, Status>> + Send>>;
    type PipeStream = Pin<Box<dyn Stream<Item = Result<PipeData, Status>> + Send>>;

    async fn pipe(
        &self,
        request: Request<Streaming<PipeData>>,
    ) -> Result<Response<Self::PipeStream>, Status> {
        let outgoing = self.apps.pipes().accept(request.into_inner()).await?;
        Ok(Response::new(Box::pin(outgoing)))
    }

    async fn ingest(
        &self,
        request: Request<Streaming<IngestReport>>,
    ) -> Result<Response<Self::IngestStream>, Status> {
        let frames = self
            .apps
            .pipes()
            .accept_ingest(request.into_inner())
            .await?;
        Ok(Response::new(Box::pin(frames)))
    }

    async fn serve(
        &self,
        request: Request<Streaming<ToApps>>,
    ) -> Result<Response<Self::ServeStream>, Status> {
        let slot = self.serving.take()?;
        let number = self.links.fetch_add(1, Ordering::Relaxed);
        let (link, mut queue) = EdgeLink::new(number);
        let (out, outgoing) = mpsc::channel(OUT_QUEUE);
        let (service, incoming) = (self.clone(), request.into_inner());
        let mut names = self.apps.library().names();
        let mut ending = self.apps.ending();
        let mut cut_off = self.apps.cut_off();
        let writing = self.clone();
        let write = async move {
            writing.apps.until_known().await;
            names.mark_unchanged();
            let mut sent = out.send(Ok(writing.introduce())).await;
            while sent.is_ok() {
                let message = tokio::select! {
                    first = queue.recv() => {
                        let Some((first, room)) = first else {
                            return;
                        };
                        let (mut actions, mut bytes) = (vec![first], room.num_permits());
                        while bytes < MESSAGE_BYTES
                            && let Ok((action, room)) = queue.try_recv()
                        {
                            actions.push(action);
                            bytes += room.num_permits();
                        }
                        FromApps { apps: None, actions }
                    }
                    Ok(()) = names.changed() => writing.introduce(),
                    Ok(()) = ending.changed() => writing.introduce(),
                    Ok(()) = cut_off.changed() => writing.introduce(),
                };
                sent = out.send(Ok(message)).await;
            }
        };
        node::task::spawn(async move {
            tokio::select! {
                () = service.read(link, incoming) => {}
                () = write => {}
                () = service.stopped.draining() => {}
            }
        });
        Ok(slot.respond(ReceiverStream::new(outgoing)))
    }

    async fn report(&self, request: Request<AppsQuery>) -> Result<Response<AppsReport>, Status> {
        Ok(Response::new(self.apps.report(request.get_ref().after)))
    }

    async fn reload(&self, request: Request<AppReload>) -> Result<Response<AppReloaded>, Status> {
        let AppReload {
            name,
            unload,
            instance,
        } = request.into_inner();
        if unload {
            let instances = self.apps.unload(&name, &instance);
            return Ok(Response::new(AppReloaded {
                instances,
                ended: 0,
            }));
        }
        // The operator may have added or removed the script a moment ago.
        let library = self.apps.library().clone();
        let looked = node::task::spawn_blocking(move || library.look()).await;
        looked.map_err(|error| Status::internal(error.to_string()))?;
        if self.apps.library().is_withdrawn(&name) {
            let ended = self.apps.unload(&name, "");
            return Ok(Response::new(AppReloaded {
                instances: 0,
                ended,
            }));
        }
        let missing = || Status::not_found(format!("there is no application {name:?}"));
        let app = AppName::new(&name).map_err(|_| missing())?;
        if !self.apps.library().names().borrow().contains(&name) {
            return Err(missing());
        }
        let apps = self.apps.clone();
        // It reads files, and evaluates them.
        let reloaded = node::task::spawn_blocking(move || apps.reload(&app)).await;
        match reloaded {
            Ok(Ok(instances)) => Ok(Response::new(AppReloaded {
                instances,
                ended: 0,
            })),
            Ok(Err(failure)) => Err(Status::failed_precondition(failure.to_string())),
            Err(error) => Err(Status::internal(error.to_string())),
        }
    }
}
