//! The one function that the API in `js/` is made of.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::rc::Rc;
use std::time::Instant;

use amf::Value as Amf;
use bytes::Bytes;
use rquickjs::function::Rest;
use rquickjs::{Array, Ctx, Exception, Function, IntoJs as _, Object, Result, Value};
use sha2::{Digest as _, Sha256};

use crate::arguments::{Args, action};
use crate::evaluation::evaluate;
use crate::failure::line;
use crate::files::{Files, StreamFile};
use crate::limits::{
    ACTIONS_MAX, CONNECT_BYTES_MAX, PENDING_BYTES_MAX, RESERVE_ACTIONS, RESERVE_BYTES,
};
use crate::meter::{Charge, Meter};
use crate::source::decode;
use crate::timers::Timers;
use crate::value::{Helpers, packed, text_of, to_js, unpacked};
use crate::{Action, Scripts, Settings, parts};

/// Where a script wants to connect to. Each kind is parsed by another client, so each is checked in its own way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination<'a> {
    /// The URL of an HTTP request.
    Web(&'a str),
    /// The URL of a `NetConnection`: RTMP, or HTTP for Flash Remoting.
    Connection(&'a str),
    /// The host and port of an `XMLSocket`.
    Socket(&'a str, u16),
}

/// Slots of a shared object.
pub type Slots = Vec<(String, Amf)>;

/// A recording, as `File` shows it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RecordingFile {
    /// Its size.
    pub bytes: f64,
    /// When it began, in milliseconds since 1970.
    pub began_ms: f64,
    /// When it ended.
    pub ended_ms: f64,
}

/// Answers questions that a script must have answered at once. The script's thread waits meanwhile.
pub trait Host {
    /// Begins to use a shared object. Returns its version and its slots; `None` if there can be no such object.
    fn open_object(&mut self, object: u32, name: &str, is_persistent: bool)
    -> Option<(u32, Slots)>;
    /// Locks a shared object. Returns its version and its slots; `None` if that is not possible now.
    fn lock_object(&mut self, object: u32) -> Option<(u32, Slots)>;
    /// Empties the shared objects that match a pattern.
    fn clear_objects(&mut self, pattern: &str) -> bool;
    /// Removes the recordings that a pattern stands for.
    fn clear_streams(&mut self, pattern: &str) -> bool;
    /// Seconds and bytes of a recording; `None` if there is none.
    fn recording(&mut self, name: &str) -> Option<(f64, f64)>;
    /// The `onMetaData` of a recording; `None` if there is no such recording.
    fn recording_metadata(&mut self, _name: &str) -> Option<Amf> {
        None
    }
    /// The recording with this path in the application, such as `_definst_/a`.
    fn recording_file(&mut self, _path: &str) -> Option<RecordingFile> {
        None
    }
    /// Copies a recording, over another one if need be. It may take long.
    fn copy_recording(&mut self, _from: &str, _to: &str) -> bool {
        false
    }
    /// Deletes a recording.
    fn remove_recording(&mut self, _path: &str) -> bool {
        false
    }
    /// The paths of all recordings of the application.
    fn list_recordings(&mut self) -> Vec<String> {
        Vec::new()
    }
    /// Carries out an [`Action::Record`] of so many bytes early: the script's next question about recordings depends on it.
    fn record(&mut self, _stream: u32, _name: String, _mode: String, _bytes: usize) {}
    /// Seconds that a stream of the script has played.
    fn stream_time(&mut self, stream: u32) -> f64;
    /// Checks whether scripts may connect there.
    ///
    /// # Errors
    /// The reason, for the log.
    fn check_destination(&mut self, to: Destination<'_>) -> std::result::Result<(), String>;
    /// Bytes of earlier actions that are still pending, and of their results that wait for the script.
    fn pending(&mut self) -> usize {
        0
    }
    /// Asks the script's member of a group for something, such as to post a message. `Undefined` if it is in no group now.
    fn ask_group(&mut self, group: u32, method: &str, args: Vec<Amf>) -> Amf;
    /// Bytes of the calls and responses that have come from a client, and gone to it.
    fn client_bytes(&mut self, client: u64) -> [f64; 2];
    /// The `durable` of a client, or of the application for 0, in AMF0; `None` if it is empty.
    fn durable(&mut self, _owner: u64) -> Option<Bytes> {
        None
    }
    /// Replaces such objects after a handler. The host must commit them before it carries out the handler's actions.
    ///
    /// # Errors
    /// The reason why none was replaced, for the log.
    fn keep_durable(
        &mut self,
        _changes: &[(u64, Option<Bytes>)],
    ) -> std::result::Result<(), String> {
        Ok(())
    }
}

/// A host that has nothing.
pub struct Idle;

impl Host for Idle {
    fn open_object(&mut self, _: u32, _: &str, _: bool) -> Option<(u32, Slots)> {
        Some((0, Slots::new()))
    }
    fn lock_object(&mut self, _: u32) -> Option<(u32, Slots)> {
        Some((0, Slots::new()))
    }
    fn clear_objects(&mut self, _: &str) -> bool {
        false
    }
    fn clear_streams(&mut self, _: &str) -> bool {
        false
    }
    fn recording(&mut self, _: &str) -> Option<(f64, f64)> {
        None
    }
    fn stream_time(&mut self, _: u32) -> f64 {
        0.0
    }
    fn check_destination(&mut self, _: Destination<'_>) -> std::result::Result<(), String> {
        Err("apps.connect lists no host".to_owned())
    }
    fn ask_group(&mut self, _: u32, _: &str, _: Vec<Amf>) -> Amf {
        Amf::Undefined
    }
    fn client_bytes(&mut self, _: u64) -> [f64; 2] {
        [0.0; 2]
    }
}

/// What `application` says about itself.
pub(crate) struct About {
    pub(crate) name: String,
    pub(crate) hostname: String,
    pub(crate) server: String,
}

/// What the function works on.
pub(crate) struct Api {
    pub(crate) about: About,
    pub(crate) scripts: Scripts,
    pub(crate) settings: Settings,
    /// When the script must have finished with the event.
    pub(crate) deadline: Rc<Cell<Option<Instant>>>,
    pub(crate) calls_bandwidth_done: Cell<bool>,
    pub(crate) host: RefCell<Box<dyn Host>>,
    pub(crate) files: RefCell<Files>,
    pub(crate) timers: RefCell<Timers>,
    /// Milliseconds on the clock of the shell.
    pub(crate) now: Cell<u64>,
    /// With their bytes.
    pub(crate) actions: RefCell<VecDeque<(Action, usize)>>,
    /// How many of `actions` belong to earlier handlers.
    pub(crate) earlier_actions: Cell<usize>,
    pub(crate) uses_durable: Cell<bool>,
    pub(crate) meter: Meter,
    /// They live in the engine, and are dropped before it.
    pub(crate) helpers: RefCell<Option<Rc<Helpers>>>,
}

impl Api {
    /// The function, for `js/`.
    pub(crate) fn function<'js>(self: Rc<Self>, ctx: &Ctx<'js>) -> Result<Function<'js>> {
        let call = move |ctx: Ctx<'js>, name: String, rest: Rest<Value<'js>>| {
            let reserve = match name.as_str() {
                "reject" | "redirect" | "fail" | "disconnect" | "objectUnlock" | "objectClose"
                | "streamStop" | "groupLeave" | "connectionClose" | "socketClose" | "shutdown" => {
                    RESERVE_BYTES
                }
                _ => 0,
            };
            self.call(&name, self.args(&ctx, rest.into_inner(), reserve))
        };
        Function::new(ctx.clone(), call)
    }

    /// Evaluates a file of the application.
    pub(crate) fn evaluate<'js>(
        &self,
        ctx: &Ctx<'js>,
        file: &str,
        text: String,
    ) -> Result<Value<'js>> {
        if text.contains("onBWDone") {
            self.calls_bandwidth_done.set(true);
        }
        evaluate(ctx, file, text)
    }

    pub(crate) fn args<'a, 'js>(
        &'a self,
        ctx: &'a Ctx<'js>,
        values: Vec<Value<'js>>,
        reserve: usize,
    ) -> Args<'a, 'js> {
        Args {
            ctx,
            helpers: self.helpers.borrow().clone(),
            rest: values.into_iter(),
            meter: &self.meter,
            charge: self.meter.charge(reserve),
        }
    }

    /// Queues an action of the script, or throws if it exceeds a limit.
    pub(crate) fn push(&self, ctx: &Ctx<'_>, action: Action, charge: &Charge<'_>) -> Result<()> {
        let cost = action.pending_cost();
        charge.add(ctx, cost.unwrap_or_default())?;
        if self.meter.actions() >= ACTIONS_MAX + charge.reserve().min(RESERVE_ACTIONS) {
            let why = format!("more than {ACTIONS_MAX} actions in one event");
            return Err(self.meter.refuse(ctx, &why));
        }
        if cost.is_some()
            && self.host.borrow_mut().pending() + self.meter.bytes() > PENDING_BYTES_MAX
        {
            let most = PENDING_BYTES_MAX >> 20;
            let why = format!("more than {most} MiB wait for servers, streams and shared objects");
            return Err(self.meter.refuse(ctx, &why));
        }
        self.actions.borrow_mut().push_back((action, charge.keep()));
        Ok(())
    }

    /// Queues an action of the engine, of which each event has a few at most.
    pub(crate) fn push_own(&self, action: Action) {
        self.actions.borrow_mut().push_back((action, 0));
    }

    /// Whether the script may connect there. If not, the log says why.
    fn may_connect(&self, ctx: &Ctx<'_>, to: Destination<'_>) -> Result<bool> {
        let Err(why) = self.host.borrow_mut().check_destination(to) else {
            return Ok(true);
        };
        let why = line(format!("a connection is refused: {why}"));
        let charge = self.meter.charge(0);
        charge.count(why.len());
        self.push(ctx, Action::Warn(why), &charge)?;
        Ok(false)
    }

    fn call<'js>(&self, name: &str, mut args: Args<'_, 'js>) -> Result<Value<'js>> {
        let ctx = args.ctx.clone();
        if let Some(action) = action(name, &mut args)? {
            self.push(&ctx, action, &args.charge)?;
            return Ok(Value::new_undefined(ctx));
        }
        if let Some(about) = name.strip_prefix("file") {
            let result = self.file(about, args);
            if let Some(why) = self.files.borrow_mut().take_refusal() {
                self.meter.note(&why);
            }
            return result;
        }
        match name {
            "timer" => {
                let (wait, is_repeated) = (args.number(), args.flag());
                let timer = self
                    .timers
                    .borrow_mut()
                    .start(self.now.get(), wait, is_repeated);
                timer.into_js(&ctx)
            }
            "untimer" => {
                self.timers.borrow_mut().stop(args.id());
                Ok(Value::new_undefined(ctx))
            }
            "load" => {
                let file = args.name()?;
                let read = self.scripts.read(&file);
                let text =
                    read.map_err(|failure| Exception::throw_message(&ctx, &failure.message))?;
                // The text is held during the evaluation, which may load it again.
                args.charge.add(&ctx, text.len())?;
                self.evaluate(&ctx, &file, text)
            }
            "part" => parts::evaluate(&ctx, &args.text()),
            "gc" => {
                ctx.run_gc();
                Ok(Value::new_undefined(ctx))
            }
            "random" => {
                // The keys come from the system, and the hash does not show them.
                let keys = RandomState::new();
                let digits = (0_u8..4).map(|part| format!("{:016x}", keys.hash_one(part)));
                digits.collect::<String>().into_js(&ctx)
            }
            "sha256" => hex::encode(Sha256::digest(unpacked(&args.text()))).into_js(&ctx),
            "copy" => self.show(&ctx, &args.value()?),
            "matches" => crate::pattern::names_object(&args.text(), &args.text()).into_js(&ctx),
            "amfWrite" => {
                let value = args.value()?;
                let written = match args.id() {
                    0 => amf::amf0::write_all(&[value]),
                    _ => amf::amf3::write_all(&[value]),
                };
                let written =
                    written.map_err(|why| Exception::throw_message(&ctx, &why.to_string()))?;
                packed(&written).into_js(&ctx)
            }
            "amfRead" => {
                let bytes = unpacked(&args.text());
                let read = match args.id() {
                    0 => amf::amf0::read_prefix(&bytes),
                    _ => amf::amf3::read_prefix(&bytes),
                };
                let (value, length) =
                    read.map_err(|why| Exception::throw_message(&ctx, &why.to_string()))?;
                let found = Array::new(ctx.clone())?;
                found.set(0, self.show(&ctx, &value)?)?;
                found.set(1, length)?;
                Ok(found.into_value())
            }
            "settings" => self.scripts.settings_file().map(decode).into_js(&ctx),
            "about" => self.describe(&ctx),
            "find" => find(&ctx, &args.text(), &args.text(), false),
            "findLast" => find(&ctx, &args.text(), &args.text(), true),
            "split" => {
                let (text, separator) = (args.text(), args.text());
                let parts = Array::new(ctx.clone())?;
                for (place, part) in text.split(separator.as_str()).enumerate() {
                    parts.set(place, part)?;
                }
                Ok(parts.into_value())
            }
            "socketOpen" | "connect" | "http" => self.connect(name, args),
            _ if name.starts_with("recording") || name == "clearStreams" => {
                // The time that other origins take is not the script's.
                let began = Instant::now();
                let answer = self.ask_recordings(name, args);
                self.deadline.update(|it| it.map(|it| it + began.elapsed()));
                answer
            }
            _ => self.ask(name, args),
        }
    }

    fn ask_recordings<'js>(&self, name: &str, mut args: Args<'_, 'js>) -> Result<Value<'js>> {
        let (ctx, path, other) = (args.ctx.clone(), args.text(), args.text());
        let mut host = self.host.borrow_mut();
        // Scripts stop a recording and copy it in one handler.
        let mut place = 0;
        self.actions.borrow_mut().retain(|(action, bytes)| {
            let Action::Record { stream, name, mode } = action else {
                place += 1;
                return true;
            };
            host.record(*stream, name.clone(), mode.clone(), *bytes);
            self.earlier_actions
                .update(|it| it - usize::from(place < it));
            false
        });
        match name {
            "clearStreams" => self.clear_streams(&mut **host, &path).into_js(&ctx),
            "recordingMetadata" => {
                let metadata = host.recording_metadata(&path);
                // Making a value may run a constructor of the script.
                drop(host);
                self.show(&ctx, &metadata.unwrap_or(Amf::Null))
            }
            "recordingLength" => host.recording(&path).map_or(0.0, |it| it.0).into_js(&ctx),
            "recordingSize" => host.recording(&path).map_or(0.0, |it| it.1).into_js(&ctx),
            "recordingAbout" => {
                let about = host.recording_file(&path);
                about
                    .map(|it| vec![it.bytes, it.began_ms, it.ended_ms])
                    .into_js(&ctx)
            }
            "recordingCopy" => host.copy_recording(&path, &other).into_js(&ctx),
            "recordingRemove" => host.remove_recording(&path).into_js(&ctx),
            "recordingList" => host.list_recordings().into_js(&ctx),
            _ => Err(Exception::throw_message(&ctx, name)),
        }
    }

    /// Removes the recordings and the files in `streams` that a pattern stands for. Returns whether there were any, and all are gone.
    fn clear_streams(&self, host: &mut dyn Host, pattern: &str) -> bool {
        let instance = self
            .about
            .name
            .split_once('/')
            .map_or("_definst_", |it| it.1);
        let files = self.files.borrow().streams(instance, pattern);
        let had_recordings = host.clear_streams(pattern);
        let remains = |file: &&StreamFile| {
            !self.files.borrow_mut().remove(&file.path, false)
                || host.recording(&file.name).is_some()
        };
        let Some(StreamFile { path, .. }) = Vec::from_iter(files.iter().filter(remains)).pop()
        else {
            return had_recordings || !files.is_empty();
        };
        let why = format!(
            "{path} still plays: the folder is read-only, or another origin has its own copy"
        );
        self.push_own(Action::Warn(line(why)));
        false
    }

    /// Questions to the host.
    fn ask<'js>(&self, name: &str, mut args: Args<'_, 'js>) -> Result<Value<'js>> {
        let ctx = args.ctx.clone();
        // Reading a value runs getters of the script, which may call the API: the host is not borrowed meanwhile.
        let host = || self.host.borrow_mut();
        match name {
            "objectOpen" => {
                let (object, name) = (args.id(), args.name()?);
                let found = host().open_object(object, &name, args.flag());
                self.show_object(&ctx, found)
            }
            "objectLock" => {
                let object = args.id();
                let found = host().lock_object(object);
                let found = found.map(|(version, it)| (version, self.with_own_changes(object, it)));
                self.show_object(&ctx, found)
            }
            "clearSharedObjects" => host().clear_objects(&args.text()).into_js(&ctx),
            "streamTime" => host().stream_time(args.id()).into_js(&ctx),
            "groupAsk" => {
                let (group, method, values) = (args.id(), args.text(), args.list()?);
                let answer = host().ask_group(group, &method, values);
                self.show(&ctx, &answer)
            }
            "durableRead" => {
                self.uses_durable.set(true);
                let stored = host().durable(args.long()).unwrap_or_default();
                let object = amf::amf0::read_prefix(&stored).map(|it| it.0);
                self.show(&ctx, &object.unwrap_or_default())
            }
            "durableHas" => host().durable(args.long()).is_some().into_js(&ctx),
            "clientBytes" => host().client_bytes(args.long()).into_js(&ctx),
            _ => Err(Exception::throw_message(&ctx, name)),
        }
    }

    /// Connections and requests to other servers. Returns whether the destination is allowed.
    fn connect<'js>(&self, name: &str, mut args: Args<'_, 'js>) -> Result<Value<'js>> {
        let ctx = args.ctx.clone();
        let (action, is_allowed) = match name {
            "socketOpen" => {
                let (socket, host) = (args.id(), args.name()?);
                let Ok(port) = u16::try_from(args.id()) else {
                    return false.into_js(&ctx);
                };
                let is_allowed = self.may_connect(&ctx, Destination::Socket(&host, port))?;
                let action = Action::OpenSocket {
                    socket,
                    host,
                    port,
                    is_stream: args.flag(),
                };
                (is_allowed.then_some(action), is_allowed)
            }
            "connect" => {
                let (connection, address, values) = (args.id(), args.setting()?, args.list()?);
                if args.charge.bytes() > CONNECT_BYTES_MAX {
                    let why = format!("connect has more than {CONNECT_BYTES_MAX} bytes");
                    return Err(self.meter.refuse(&ctx, &why));
                }
                let is_allowed = self.may_connect(&ctx, Destination::Connection(&address))?;
                let action = Action::Connect {
                    connection,
                    address,
                    args: values,
                };
                (is_allowed.then_some(action), is_allowed)
            }
            _ => {
                let (request, method, address) = (args.id(), args.text(), args.text());
                let mut headers = Vec::new();
                for (name, value) in args.pairs()? {
                    let value = value.as_string().map(text_of).unwrap_or_default();
                    args.charge.add(&ctx, value.len())?;
                    headers.push((name, value));
                }
                let body = args.any().as_string().map(text_of);
                args.charge
                    .add(&ctx, body.as_ref().map_or(0, String::len))?;
                let is_allowed = self.may_connect(&ctx, Destination::Web(&address))?;
                // A refused request has no URL, and fails like any other.
                let action = Action::Http {
                    request,
                    method,
                    address: if is_allowed { address } else { String::new() },
                    headers,
                    body,
                };
                (Some(action), is_allowed)
            }
        };
        if let Some(action) = action {
            self.push(&ctx, action, &args.charge)?;
        }
        is_allowed.into_js(&ctx)
    }

    /// Applies the changes of an object that the script has made in this event, and that the host does not know yet.
    fn with_own_changes(&self, number: u32, slots: Slots) -> Slots {
        let mut slots = BTreeMap::from_iter(slots);
        for (action, _) in self.actions.borrow().iter() {
            if *action == (Action::Clear { object: number }) {
                slots.clear();
            } else if let Action::Write { object, changes } = action
                && *object == number
            {
                for (slot, value) in changes {
                    match value {
                        Some(value) => slots.insert(slot.clone(), value.clone()),
                        None => slots.remove(slot),
                    };
                }
            }
        }
        slots.into_iter().collect()
    }

    /// `[version, slots]`, or null.
    fn show_object<'js>(&self, ctx: &Ctx<'js>, found: Option<(u32, Slots)>) -> Result<Value<'js>> {
        let Some((version, slots)) = found else {
            return Ok(Value::new_null(ctx.clone()));
        };
        let list = Array::new(ctx.clone())?;
        for (place, (slot, value)) in slots.iter().enumerate() {
            let pair = Array::new(ctx.clone())?;
            pair.set(0, slot.as_str())?;
            pair.set(1, self.show(ctx, value)?)?;
            list.set(place, pair)?;
        }
        let found = Array::new(ctx.clone())?;
        found.set(0, version)?;
        found.set(1, list)?;
        Ok(found.into_value())
    }

    fn show<'js>(&self, ctx: &Ctx<'js>, value: &Amf) -> Result<Value<'js>> {
        let helpers = self.helpers.borrow().clone();
        match helpers {
            Some(helpers) => to_js(ctx, &helpers, value),
            None => Ok(Value::new_undefined(ctx.clone())),
        }
    }

    fn describe<'js>(&self, ctx: &Ctx<'js>) -> Result<Value<'js>> {
        let about = Object::new(ctx.clone())?;
        about.set("name", self.about.name.as_str())?;
        about.set("hostname", self.about.hostname.as_str())?;
        about.set("server", self.about.server.as_str())?;
        if let Some(methods) = &self.settings.methods {
            let classes = Object::new(ctx.clone())?;
            for (class, names) in methods {
                classes.set(class, Vec::from_iter(names))?;
            }
            about.set("methods", classes)?;
        }
        Ok(about.into_value())
    }

    fn file<'js>(&self, name: &str, mut args: Args<'_, 'js>) -> Result<Value<'js>> {
        let ctx = args.ctx.clone();
        let mut files = self.files.borrow_mut();
        match name {
            "About" => {
                let Some(found) = files.about(&args.text()) else {
                    return Ok(Value::new_null(ctx));
                };
                let about = Object::new(ctx.clone())?;
                about.set("exists", true)?;
                about.set("isFile", found.is_file)?;
                about.set("isDirectory", !found.is_file)?;
                #[expect(clippy::cast_precision_loss, reason = "files are smaller")]
                about.set("length", found.length as f64)?;
                about.set("created", found.created_ms)?;
                about.set("modified", found.modified_ms)?;
                Ok(about.into_value())
            }
            "Open" => files.open(&args.text(), &args.text()).into_js(&ctx),
            "Close" => {
                files.close(args.id());
                Ok(Value::new_undefined(ctx))
            }
            "Flush" => files.flush(args.id()).into_js(&ctx),
            "End" => files.is_at_end(args.id()).into_js(&ctx),
            "Seek" => {
                let (file, to) = (args.id(), args.any());
                #[expect(
                    clippy::cast_possible_truncation,
                    clippy::cast_sign_loss,
                    clippy::cast_precision_loss,
                    reason = "saturates"
                )]
                let at = files
                    .seek(file, to.as_number().map(|to| to as u64))
                    .map_or(-1.0, |at| at as f64);
                at.into_js(&ctx)
            }
            "Read" => {
                let (file, count) = (args.id(), args.long());
                let count = usize::try_from(count).unwrap_or(usize::MAX);
                let bytes = files.read(file, count).unwrap_or_default();
                let text = if args.flag() {
                    packed(&bytes)
                } else {
                    decode(&bytes)
                };
                text.into_js(&ctx)
            }
            "Line" => files.read_line(args.id()).unwrap_or_default().into_js(&ctx),
            "Byte" => {
                let byte = files.read(args.id(), 1).unwrap_or_default();
                byte.first()
                    .map_or(-1, |byte| i32::from(*byte))
                    .into_js(&ctx)
            }
            "Write" => files.write(args.id(), args.text().as_bytes()).into_js(&ctx),
            "WriteByte" => {
                let (file, byte) = (args.id(), args.id());
                let byte = u8::try_from(byte & 0xff).unwrap_or_default();
                files.write(file, &[byte]).into_js(&ctx)
            }
            "Copy" => files.copy(&args.text(), &args.text()).into_js(&ctx),
            "Rename" => files.rename(&args.text(), &args.text()).into_js(&ctx),
            "Remove" => files.remove(&args.text(), args.flag()).into_js(&ctx),
            "Make" => files.make_folder(&args.text()).into_js(&ctx),
            "List" => files.list(&args.text()).into_js(&ctx),
            _ => Err(Exception::throw_message(&ctx, name)),
        }
    }
}

/// Where a text is in another one, in the units that scripts count. In linear time, unlike the engine's search.
fn find<'js>(ctx: &Ctx<'js>, text: &str, sought: &str, is_last: bool) -> Result<Value<'js>> {
    let found = if is_last {
        memchr::memmem::rfind(text.as_bytes(), sought.as_bytes())
    } else {
        memchr::memmem::find(text.as_bytes(), sought.as_bytes())
    };
    let units = found.map(|at| text[..at].encode_utf16().count());
    let place = units.map_or(-1, |units| i32::try_from(units).unwrap_or(i32::MAX));
    place.into_js(ctx)
}
