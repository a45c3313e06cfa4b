//! The methods of the administration API.
//!
//! Names of methods and arguments may be in any letter case. Statistics of the whole server need the right `server`.

use std::collections::{BTreeMap, BTreeSet};

use amf::Value;
use fabric::v1::clients_question::Act;
use fabric::v1::stream_figures::Role;
use fabric::v1::{AppReload, Call, ClientFigures, ClientsQuestion, StreamFigures};
use model::{AppInstance, ObjectKind, StreamKey, VhostName};

use tracing::info;

use session::object::second::public_name;

use super::arguments::{
    Arguments, CLIENT, EDGE, METHOD, OBJECT, PERSISTENCE, SCOPE, STREAM, STREAM_IDS, instance,
};
use super::figures::{self, count};
use super::info::{Code, Info};
use super::statistics::{Cluster, listing};
use super::users::Rights;
use origin_recorder::ClusterReader;

/// Answers calls. Clones are the same.
#[derive(Clone)]
pub(super) struct Methods {
    cluster: Cluster,
}

/// The name and rights of the user who calls.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(crate) name: String,
    pub(crate) rights: Rights,
}

type Answer = Result<Info, Info>;

impl Caller {
    fn needs_server(&self) -> Result<(), Info> {
        match &self.rights {
            Rights::Server => Ok(()),
            Rights::Apps(_) => Err(denied("This needs the right \"server\".")),
        }
    }

    pub(super) fn needs(&self, app: &str) -> Result<(), Info> {
        match self.rights.has(app) {
            true => Ok(()),
            false => Err(denied(&format!(
                "You have no rights for the application {app:?}."
            ))),
        }
    }
}

fn denied(why: &str) -> Info {
    Info::error(Code::AccessDenied, why)
}

fn failed(why: impl Into<String>) -> Info {
    Info::error(Code::Failed, why)
}

impl Methods {
    pub(super) const fn new(cluster: Cluster) -> Self {
        Self { cluster }
    }

    pub(super) const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Answers a call.
    pub(super) async fn call(&self, caller: &Caller, method: &str, arguments: &Arguments) -> Info {
        let name = method.to_ascii_lowercase();
        let answer = match self.server(caller, &name).await {
            Some(answer) => answer,
            None => match self.application(caller, &name, arguments).await {
                Some(answer) => answer,
                None => self
                    .change(caller, &name, arguments)
                    .await
                    .unwrap_or_else(|| {
                        let method: String = method.chars().take(64).collect();
                        Err(failed(why_not(&name).map_or_else(
                            || format!("Selvage has no method {method:?}."),
                            str::to_owned,
                        )))
                    }),
            },
        };
        answer.unwrap_or_else(|refused| refused)
    }

    /// Methods about the cluster.
    async fn server(&self, caller: &Caller, method: &str) -> Option<Answer> {
        Some(match method {
            "ping" => Ok(Info::success(Value::Undefined)),
            "getserverstats"
            | "getiostats"
            | "getmsgcachestats"
            | "getvhoststats"
            | "getactivevhoststats" => self.server_stats(caller, method).await,
            "getapps" => Ok(self.apps(caller).await),
            "getactiveinstances" => Ok(self.active_instances(caller).await),
            "getadaptors" => Ok(Info::success(Value::array(["_defaultRoot_".into()]))),
            "getvhosts" | "getactivevhosts" => {
                let vhost = VhostName::default_vhost();
                Ok(Info::success(Value::array([vhost.as_str().into()])))
            }
            _ => return None,
        })
    }

    async fn server_stats(&self, caller: &Caller, method: &str) -> Answer {
        caller.needs_server()?;
        let (statistics, since) = self.cluster.measured().await;
        let data = match method {
            "getiostats" => figures::io(&statistics, &since),
            "getmsgcachestats" => figures::messages(&statistics),
            "getvhoststats" | "getactivevhoststats" => {
                let pairs = figures::instances(&statistics, &since, "").unwrap_or_default();
                Value::object(pairs.into_iter().chain(figures::loaded(&statistics, "")))
            }
            _ => figures::server(&statistics, &since),
        };
        Ok(about_silent(Info::success(data), &statistics.silent))
    }

    /// The applications with scripts, and those that have clients.
    async fn apps(&self, caller: &Caller) -> Info {
        let statistics = self.cluster.statistics().await;
        let with_scripts = statistics.origins.iter().flat_map(|it| &it.apps);
        let mut apps: BTreeSet<String> = with_scripts.map(|app| app.name.clone()).collect();
        let visited = statistics
            .instances()
            .filter(|(_, it)| it.accepted > it.left);
        apps.extend(visited.filter_map(|(_, it)| Some(it.at.as_ref()?.app.clone())));
        apps.retain(|app| caller.rights.has(app));
        let total = ("total_apps".to_owned(), count(apps.len()));
        let numbered = apps.into_iter().zip(0..);
        let numbered = numbered.map(|(app, number)| (format!("{number}"), Value::from(app)));
        let data = Value::ecma_array(std::iter::once(total).chain(numbered));
        about_silent(Info::success(data), &statistics.silent)
    }

    /// The instances with clients, and those whose scripts run.
    async fn active_instances(&self, caller: &Caller) -> Info {
        let statistics = self.cluster.statistics().await;
        let visited = statistics
            .instances()
            .filter(|(_, it)| it.accepted > it.left);
        let mut active: BTreeSet<String> = visited.map(|(path, _)| path).collect();
        active.extend(statistics.scripts());
        active.retain(|path| {
            let app = path.split('/').next().unwrap_or_default();
            caller.rights.has(app)
        });
        let active = Value::array(active.into_iter().map(Value::from));
        about_silent(Info::success(active), &statistics.silent)
    }

    /// Methods that tell what an application or an instance does.
    async fn application(
        &self,
        caller: &Caller,
        method: &str,
        arguments: &Arguments,
    ) -> Option<Answer> {
        Some(match method {
            "getappstats" => self.app_stats(caller, arguments).await,
            "getinstancestats" => self.instance_stats(caller, arguments).await,
            "getscriptstats" => self.script_stats(caller, arguments).await,
            "getusers"
            | "getuserstats"
            | "getlivestreams"
            | "getlivestreamstats"
            | "getnetstreams"
            | "getnetstreamstats"
            | "getedgeconnections"
            | "getedgeconnectionstats"
            | "getgroupstats"
            | "getrecordedstreams" => self.clients(caller, method, arguments).await,
            "getrecordedstreamstats" => self.recording(caller, arguments).await,
            "getsharedobjects" | "getsharedobjectstats" => {
                self.objects(caller, method, arguments).await
            }
            _ => return None,
        })
    }

    async fn app_stats(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let app = arguments.app()?;
        caller.needs(app.as_str())?;
        let scope = format!("{app}/");
        let (statistics, since) = self.cluster.measured().await;
        let pairs = figures::instances(&statistics, &since, &scope);
        let mut pairs = pairs.ok_or_else(|| failed(format!("{app} has had no clients.")))?;
        pairs.extend(figures::loaded(&statistics, &scope));
        Ok(about_silent(
            Info::success(Value::object(pairs)),
            &statistics.silent,
        ))
    }

    async fn instance_stats(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let at = arguments.instance()?;
        caller.needs(at.app.as_str())?;
        let (statistics, since) = self.cluster.measured().await;
        let pairs = figures::instances(&statistics, &since, &at.to_string());
        let mut pairs = pairs.ok_or_else(|| not_running(&at))?;
        let script = statistics.script(&at).map(figures::script);
        pairs.extend(script.map(|script| ("script", script)));
        Ok(about_silent(
            Info::success(Value::object(pairs)),
            &statistics.silent,
        ))
    }

    async fn script_stats(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let at = arguments.instance()?;
        caller.needs(at.app.as_str())?;
        let statistics = self.cluster.statistics().await;
        let script = statistics.script(&at).map(figures::script);
        let script = script.ok_or_else(|| failed(format!("No script of {at} runs.")));
        Ok(about_silent(Info::success(script?), &statistics.silent))
    }

    /// Methods about the clients of an instance.
    async fn clients(&self, caller: &Caller, method: &str, arguments: &Arguments) -> Answer {
        let at = arguments.instance()?;
        caller.needs(at.app.as_str())?;
        let (answers, silent) = self.cluster.edges(&listing(&at, "")).await;
        if let "getedgeconnectionstats" | "getgroupstats" = method {
            let name = arguments.need(&EDGE)?;
            let edge = answers.get(&name).filter(|edge| edge.meant > 0);
            let edge = edge.ok_or_else(|| failed(format!("{at} has no clients at {name:?}.")))?;
            return Ok(Info::success(figures::edge(&edge.clients)));
        }
        let edges: Vec<String> = answers
            .iter()
            .filter(|(_, answer)| answer.meant > 0)
            .map(|(edge, _)| edge.clone())
            .collect();
        let meant: u64 = answers.values().map(|answer| answer.meant).sum();
        let all: Vec<ClientFigures> = answers.into_values().flat_map(|it| it.clients).collect();
        let data = match method {
            "getusers" => {
                let users = all.iter().filter(|client| !client.script);
                Value::array(users.map(|client| client.id.as_str().into()))
            }
            "getuserstats" => {
                let id = arguments.need(&CLIENT)?;
                let user = all.iter().find(|client| client.id == id);
                figures::user(user.ok_or_else(|| failed(format!("{at} has no client {id:?}.")))?)
            }
            "getlivestreams" | "getrecordedstreams" => {
                let role = match method {
                    "getlivestreams" => Role::Publishing,
                    _ => Role::PlayingRecorded,
                };
                let used = streams(&all).filter(|(_, stream)| stream.role() == role);
                let names: BTreeSet<&str> = used.map(|(_, stream)| &*stream.name).collect();
                Value::array(names.into_iter().map(Value::from))
            }
            "getlivestreamstats" => self.live_stream(&at, &all, arguments).await?,
            "getnetstreams" => {
                let ids = streams(&all).map(|(client, stream)| figures::stream_id(client, stream));
                Value::array(ids.map(Value::from))
            }
            "getnetstreamstats" => {
                let ids = arguments.list(&STREAM_IDS);
                // -1 stands for all.
                let is_all = ids.is_empty() || ids.iter().any(|id| id == "-1");
                let wanted = streams(&all).filter(|(client, stream)| {
                    is_all || ids.contains(&figures::stream_id(client, stream))
                });
                Value::array(wanted.map(|(client, stream)| figures::stream(client, stream)))
            }
            _ => Value::array(edges.into_iter().map(Value::from)),
        };
        let info = Info::success(data);
        if (all.len() as u64) < meant {
            // An answer of an edge has room for some twenty thousand.
            let why = format!("Only {} of {meant} clients are listed.", all.len());
            return Ok(info.described(why));
        }
        Ok(about_silent(info, &silent))
    }

    /// Who publishes a stream, and who plays it, from whichever instance.
    async fn live_stream(
        &self,
        at: &AppInstance,
        here: &[ClientFigures],
        arguments: &Arguments,
    ) -> Result<Value, Info> {
        let name = arguments.need(&STREAM)?;
        let publishes =
            |(_, it): &(_, &StreamFigures)| it.role() == Role::Publishing && it.name == name;
        let (publisher, published) = streams(here)
            .find(publishes)
            .ok_or_else(|| failed(format!("No client of {at} publishes {name:?}.")))?;
        let everywhere = ClientsQuestion {
            app: at.app.to_string(),
            act: Some(Act::List(true)),
            ..ClientsQuestion::default()
        };
        let (answers, _) = self.cluster.edges(&everywhere).await;
        let all: Vec<ClientFigures> = answers.into_values().flat_map(|it| it.clients).collect();
        let players = streams(&all)
            .filter(|(_, stream)| stream.role() == Role::Playing && stream.key == published.key);
        let subscribers = players.map(|(client, stream)| {
            Value::object([
                ("client", client.id.as_str().into()),
                ("subscribe_time", figures::time(stream.since_ms)),
            ])
        });
        let began = figures::time(published.since_ms);
        let publisher = Value::object([
            ("name", name.as_str().into()),
            ("time", began.clone()),
            ("type", "publishing".into()),
            ("client", publisher.id.as_str().into()),
            ("stream_id", figures::stream_id(publisher, published).into()),
            ("publish_time", began),
            ("client_type", "normal".into()),
        ]);
        Ok(Value::object([
            ("publisher", publisher),
            ("subscribers", Value::array(subscribers)),
        ]))
    }

    /// Methods about shared objects. The log has them, so any origin knows all.
    async fn objects(&self, caller: &Caller, method: &str, arguments: &Arguments) -> Answer {
        let at = arguments.instance()?;
        caller.needs(at.app.as_str())?;
        let state = self.cluster.raft().state().await;
        let state = state.map_err(|status| failed(status.message()))?;
        let here = state
            .ledger()
            .objects()
            .filter(|object| object.key.at == at);
        if method == "getsharedobjects" {
            let mut names = BTreeMap::<bool, BTreeSet<&str>>::new();
            for object in here {
                let is_persistent = object.kind == ObjectKind::Persistent;
                names
                    .entry(is_persistent)
                    .or_default()
                    .insert(public_name(&object.key.name));
            }
            let mut list = |is_persistent| {
                let names = names.remove(&is_persistent).unwrap_or_default();
                Value::array(names.into_iter().map(Value::from))
            };
            let data = [("persistent", list(true)), ("volatile", list(false))];
            return Ok(Info::success(Value::object(data)));
        }
        let name = arguments.need(&OBJECT)?;
        let wanted = match arguments.text(&PERSISTENCE) {
            None => None,
            Some(text) => Some(match text.to_ascii_lowercase().as_str() {
                "true" | "1" | "persistent" => ObjectKind::Persistent,
                "false" | "0" | "volatile" | "temporary" => ObjectKind::Temporary,
                _ => {
                    let why = format!("Persistence is true or false, not {text:?}.");
                    return Err(Info::error(Code::BadValue, why));
                }
            }),
        };
        let mut found = here.filter(|object| public_name(&object.key.name) == name);
        let object = found
            .find(|object| wanted.is_none_or(|kind| kind == object.kind))
            .ok_or_else(|| failed(format!("{at} has no such shared object {name:?}.")))?;
        let (answers, silent) = self.cluster.edges(&listing(&at, "")).await;
        let clients = answers.values().flat_map(|edge| &edge.clients);
        let users = clients.filter(|client| {
            client
                .objects
                .iter()
                .any(|it| it == object.key.name.as_str())
        });
        let data = figures::object(object.version.0, object.slots, users.count());
        Ok(about_silent(Info::success(data), &silent))
    }

    /// `getRecordedStreamStats`. The name may be given as `KEY?flv:NAME`.
    async fn recording(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let at = arguments.instance()?;
        caller.needs(at.app.as_str())?;
        let given = arguments.need(&STREAM)?;
        let name = given.rsplit(['?', ':']).next().unwrap_or_default();
        let missing = || failed(format!("{at} has no recording {name:?}."));
        let key = StreamKey::at_path(at.vhost.clone(), &format!("{at}/{name}"));
        let key = key
            .ok()
            .filter(|key| key.at.app == at.app)
            .ok_or_else(missing)?;
        let timeline = ClusterReader::new(self.cluster.raft().clone())
            .timeline_so_far(&key)
            .await;
        figures::recording(&timeline)
            .map(Info::success)
            .ok_or_else(missing)
    }

    /// Methods that change something.
    async fn change(&self, caller: &Caller, method: &str, arguments: &Arguments) -> Option<Answer> {
        let answer = match method {
            "disconnectuser" => self.disconnect(caller, arguments).await,
            "broadcastmsg" => self.broadcast(caller, arguments).await,
            "reloadapp" => self.reload(caller, arguments).await,
            "unloadapp" => self.unload(caller, arguments).await,
            _ => return None,
        };
        let is_done = answer.is_ok();
        info!(user = caller.name, method, is_done, "administration API");
        Some(answer)
    }

    async fn disconnect(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let at = arguments.instance()?;
        caller.needs(at.app.as_str())?;
        let id = arguments.need(&CLIENT)?;
        let question = ClientsQuestion {
            act: Some(Act::Close(CLOSED.into())),
            ..listing(&at, &id)
        };
        match self.meant(&question).await {
            (0, silent) => Err(about_silent(
                failed(format!("{at} has no client {id:?}.")),
                &silent,
            )),
            (_, silent) => Ok(about_silent(Info::success(Value::Undefined), &silent)),
        }
    }

    /// Has the edges act on clients. Returns how many, and which edges do not answer.
    async fn meant(&self, question: &ClientsQuestion) -> (u64, Vec<String>) {
        let (answers, silent) = self.cluster.edges(question).await;
        (answers.values().map(|answer| answer.meant).sum(), silent)
    }

    async fn broadcast(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let scope = arguments.need(&SCOPE)?;
        let method = arguments.need(&METHOD)?;
        let args = arguments.behind(&METHOD);
        let args = amf::amf0::write_all(&args);
        let args = args.map_err(|error| Info::error(Code::BadValue, error.to_string()))?;
        let mut question = ClientsQuestion {
            act: Some(Act::Call(Call {
                method,
                args,
                ..Call::default()
            })),
            ..ClientsQuestion::default()
        };
        // `*` and `live/*` stand for all instances.
        let path = scope.trim_end_matches(['*', '/']);
        if path.is_empty() {
            caller.needs_server()?;
        } else {
            let at = instance(path)?;
            caller.needs(at.app.as_str())?;
            question.app = at.app.to_string();
            if path.contains('/') {
                question.instance = at.instance.to_string();
            }
        }
        let (clients, silent) = self.meant(&question).await;
        let data = Value::object([("clients", count(clients))]);
        Ok(about_silent(Info::success(data), &silent))
    }

    async fn reload(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let app = arguments.app()?;
        caller.needs(app.as_str())?;
        let own = self.cluster.apps().clone();
        let name = app.clone();
        // It reads files, and evaluates them.
        let here = node::task::spawn_blocking(move || own.reload(&name)).await;
        let here = here.map_err(|error| failed(error.to_string()))?;
        let here = here.map_err(|failure| failed(failure.to_string()))?;
        let reload = AppReload {
            name: app.to_string(),
            ..AppReload::default()
        };
        let instances = here + self.tell_others(reload).await?;
        Ok(Info::success(Value::object([(
            "instances",
            count(instances),
        )])))
    }

    /// Has the other origins act on an application. Returns how many instances they had.
    async fn tell_others(&self, reload: AppReload) -> Result<u32, Info> {
        let answers = self.cluster.ask_others(|_, mut client| {
            let reload = reload.clone();
            node::task::boxed(async move { client.reload(reload).await })
        });
        let mut instances = 0;
        let mut refused = Vec::new();
        for (origin, answer) in answers.await {
            match answer {
                Ok(reloaded) => instances += reloaded.into_inner().instances,
                // An origin may lack an application that others have.
                Err(status) if status.code() == tonic::Code::NotFound => {}
                Err(status) if status.code() == tonic::Code::Unavailable => {
                    refused.push(format!("{origin} does not answer"));
                }
                Err(status) => refused.push(format!("{origin}: {}", status.message())),
            }
        }
        match refused.is_empty() {
            true => Ok(instances),
            false => Err(failed(refused.join("; "))),
        }
    }

    async fn unload(&self, caller: &Caller, arguments: &Arguments) -> Answer {
        let path = arguments.need(&super::arguments::INSTANCE)?;
        let at = instance(&path)?;
        caller.needs(at.app.as_str())?;
        let mut question = ClientsQuestion {
            act: Some(Act::Close(UNLOADED.into())),
            ..listing(&at, "")
        };
        if !path.trim_matches('/').contains('/') {
            question.instance.clear();
        }
        // Scripts learn first that their clients are gone.
        let (clients, silent) = self.meant(&question).await;
        let unload = AppReload {
            name: at.app.to_string(),
            unload: true,
            instance: question.instance,
        };
        let here = self.cluster.apps().unload(&unload.name, &unload.instance);
        let instances = here + self.tell_others(unload).await?;
        let data = [("clients", count(clients)), ("instances", count(instances))];
        Ok(about_silent(Info::success(Value::object(data)), &silent))
    }
}

/// What clients are told that an operator disconnects.
const CLOSED: &str = "An operator has closed this connection.";
const UNLOADED: &str = "An operator has ended the application.";

fn streams(clients: &[ClientFigures]) -> impl Iterator<Item = (&ClientFigures, &StreamFigures)> {
    clients
        .iter()
        .flat_map(|client| client.streams.iter().map(move |it| (client, it)))
}

fn not_running(at: &AppInstance) -> Info {
    failed(format!("{at} has no clients."))
}

/// Figures of the whole cluster lack those of servers that do not answer, and must say so.
fn about_silent(info: Info, silent: &[String]) -> Info {
    match silent.is_empty() {
        true => info,
        false => info.described(format!("Without {}: no answer.", silent.join(", "))),
    }
}

/// Why Selvage does not have a method that Flash Media Server has.
fn why_not(method: &str) -> Option<&'static str> {
    Some(match method {
        "startserver" | "stopserver" | "startvhost" | "stopvhost" | "restartvhost" => {
            "Servers are started and stopped where they run. \"selvage drain\" ends one in order."
        }
        "gc" => "Instances without clients end by themselves, after apps.idle.",
        "addadmin" | "removeadmin" | "changepswd" => "Users are in the file fms_admin.users_file.",
        "getconfig" | "getconfig2" | "setconfig" | "setconfig2" => {
            "The configuration is in files, and is not changed while a server runs."
        }
        "addapp" | "removeapp" => "Applications are in apps.folder.",
        "getfilecachestats" => {
            "Recordings are read from the disks of the origins, which their systems cache."
        }
        "getlicenseinfo" | "updatelicenseinfo" => "Selvage needs no licence key.",
        _ => return None,
    })
}
