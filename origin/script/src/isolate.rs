//! One instance of an application: the engine, and the script in it.

mod durable;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use amf::Value as Amf;
use rquickjs::{Array, Context, Ctx, Function, Object, Persistent, Runtime, Value};

use crate::api::{About, Api, Host};
use crate::evaluation::evaluate;
use crate::event::{Argument, Called};
use crate::failure::{Failure, OURS};
use crate::files::Files;
use crate::limits::{ACTIONS_MAX, EVENT_TIME, MEMORY, RESERVE_BYTES, STACK, TIMERS_MAX};
use crate::meter::Meter;
use crate::timers::Timers;
use crate::value::{Helpers, to_js};
use crate::{Action, Event, Quota, Scripts, Settings, parts};

/// What an instance is made of.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The application and its instance: `chat/room1`.
    pub name: String,
    /// The name of the virtual host.
    pub hostname: String,
    /// What the server is called.
    pub server: String,
    /// The files of the application.
    pub scripts: Scripts,
    /// The folder that the script may read and write; none by default.
    pub folder: Option<PathBuf>,
    /// How much that folder may hold.
    pub quota: Quota,
    /// Bytes of its heap.
    pub memory: usize,
    /// The longest time for one event.
    pub event_time: Duration,
}

impl Setup {
    /// The usual limits.
    #[must_use]
    pub fn new(name: &str, scripts: Scripts) -> Self {
        Self {
            name: name.to_owned(),
            hostname: "_defaultVHost_".to_owned(),
            server: concat!("Selvage/", env!("CARGO_PKG_VERSION")).to_owned(),
            folder: None,
            quota: Quota::default(),
            scripts,
            memory: MEMORY,
            event_time: EVENT_TIME,
        }
    }
}

/// An instance of an application. See the [crate](crate).
pub struct Isolate {
    on: Option<Persistent<Object<'static>>>,
    api: Rc<Api>,
    /// When the script must have finished with the event.
    deadline: Rc<Cell<Option<Instant>>>,
    event_time: Duration,
    memory_max: usize,
    context: Context,
    runtime: Runtime,
}

/// How much longer than an event the main script may take: it reads other scripts, and sets up tables.
const STARTING: u32 = 10;

/// Bytes of actions after which timers that are due wait for the next [`Event::Timer`].
const TIMERS_BYTES: u64 = 1 << 20;

/// See [`Isolate::has_few_actions`].
const FEW_ACTIONS: usize = 1024;
const FEW_BYTES: usize = 1 << 20;

/// Makes and recognizes special objects; see [`Helpers`].
const SPECIAL: &str = "(function (api) { const { Date, String } = globalThis; return [
    Object.prototype,
    (what, value) => {
        if (what === 'XML') { api.part('http'); return new api.XML(value); }
        if (what === 'ByteArray') { api.part('bytes'); return api.unpacked(value); }
        return what === 'Date' ? new Date(value) : api.revive(what, value);
    },
    (object) => object instanceof Date ? ['Date', object.getTime()]
        : api.XMLNode && object instanceof api.XMLNode ? ['XML', String(object)]
        : api.ByteArray && object instanceof api.ByteArray ? ['ByteArray', api.packed(object)]
        : [typeof object.__class === 'string' ? object.__class : '', undefined],
]; })";

impl Isolate {
    /// Begins an instance: evaluates its main script. The application is the first part of its name.
    ///
    /// # Errors
    /// There is no script, or it fails.
    pub fn start(setup: Setup, host: Box<dyn Host>) -> Result<Self, Failure> {
        let app = setup.name.split('/').next().unwrap_or_default();
        let Some(main) = setup.scripts.main(app) else {
            return Err(Failure::new("there is no main.asc"));
        };
        let files = setup.scripts.secure().map(str::to_owned).into_iter();
        let texts = files
            .chain([main])
            .map(|file| Ok((setup.scripts.read(&file)?, file)));
        let texts: Vec<(String, String)> = texts.collect::<Result<_, Failure>>()?;
        let settings = setup.scripts.settings()?;
        let engine = |error: rquickjs::Error| Failure::new(error.to_string());
        let runtime = Runtime::new().map_err(engine)?;
        runtime.set_memory_limit(setup.memory);
        runtime.set_max_stack_size(STACK);
        let deadline = Rc::new(Cell::new(None::<Instant>));
        let until = deadline.clone();
        runtime.set_interrupt_handler(Some(Box::new(move || {
            until.get().is_some_and(|until| Instant::now() >= until)
        })));
        let context = Context::full(&runtime).map_err(engine)?;
        let api = Rc::new(Api {
            about: About {
                name: setup.name,
                hostname: setup.hostname,
                server: setup.server,
            },
            scripts: setup.scripts,
            settings,
            deadline: deadline.clone(),
            calls_bandwidth_done: Cell::new(false),
            host: RefCell::new(host),
            files: RefCell::new(Files::new(setup.folder, setup.quota)),
            timers: RefCell::new(Timers::default()),
            now: Cell::new(0),
            actions: RefCell::new(VecDeque::new()),
            earlier_actions: Cell::new(0),
            uses_durable: Cell::new(false),
            meter: Meter::default(),
            helpers: RefCell::new(None),
        });
        let mut isolate = Self {
            on: None,
            api,
            deadline,
            event_time: setup.event_time,
            memory_max: setup.memory,
            context,
            runtime,
        };
        isolate.begin(0);
        let start_time = isolate.event_time * STARTING;
        isolate.deadline.set(Some(Instant::now() + start_time));
        let started = isolate.context.with(|ctx| {
            let on = isolate.prepare(&ctx).map_err(|_| Failure::caught(&ctx))?;
            for (text, file) in texts {
                let evaluated = isolate.api.evaluate(&ctx, &file, text);
                evaluated.map_err(|_| Failure::caught(&ctx))?;
            }
            Ok(on)
        });
        isolate.deadline.set(None);
        isolate.on = Some(started?);
        isolate.log_limit();
        Ok(isolate)
    }

    /// Sets up the API.
    fn prepare(&self, ctx: &Ctx<'_>) -> rquickjs::Result<Persistent<Object<'static>>> {
        let host = self.api.clone().function(ctx)?;
        let shared = parts::begin(ctx, &host)?;
        let special: Function<'_> = evaluate(ctx, &format!("{OURS}special"), SPECIAL)?.get()?;
        let special: Array<'_> = special.call((shared.clone(),))?;
        let helpers = Helpers {
            plain: Persistent::save(ctx, special.get::<Object<'_>>(0)?),
            make: Persistent::save(ctx, special.get::<Function<'_>>(1)?),
            describe: Persistent::save(ctx, special.get::<Function<'_>>(2)?),
        };
        self.api.helpers.replace(Some(Rc::new(helpers)));
        Ok(Persistent::save(ctx, shared.get::<_, Object<'_>>("on")?))
    }

    fn begin(&self, now: u64) {
        self.api.now.set(now);
        self.api.meter.reset();
        self.deadline.set(Some(Instant::now() + self.event_time));
    }

    /// Logs the limit that the event has reached, even if the script has caught the error.
    fn log_limit(&self) {
        if let Some(why) = self.api.meter.take_reached() {
            let line = format!("the script has reached a limit: {why}");
            self.api.push_own(Action::Warn(line));
        }
    }

    /// Tells the script what happens. `now` is milliseconds on any clock, which timers are based on. Returns false if the
    /// script does not want to [stop](Event::Stop).
    pub fn handle(&mut self, event: Event, now: u64) -> bool {
        let called = event.called();
        let Some((handler, args)) = event.into_call() else {
            // A timer that takes too long does not end the others.
            let (began, before) = (Instant::now(), self.api.meter.total());
            for _ in 0..TIMERS_MAX {
                let Some(timer) = self.api.timers.borrow_mut().take(now) else {
                    break;
                };
                self.dispatch("timer", vec![f64::from(timer).into()], None, now);
                // Each timer has the limits of an event. So the shell gets its turn before they add up; the others stay due.
                if self.api.meter.total() - before > TIMERS_BYTES
                    || self.api.actions.borrow().len() > ACTIONS_MAX
                    || began.elapsed() > self.event_time
                {
                    break;
                }
            }
            return true;
        };
        self.dispatch(handler, args, called, now)
    }

    /// What the script wants next.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.poll_action_with_size().map(|(action, _)| action)
    }

    /// What the script wants next, and the bytes that [`Host::pending`] must count for it while it is pending.
    pub fn poll_action_with_size(&mut self) -> Option<(Action, usize)> {
        self.api.actions.borrow_mut().pop_front()
    }

    /// Whether so few actions wait that the host may pass on another event before it takes them.
    #[must_use]
    pub fn has_few_actions(&self) -> bool {
        let actions = self.api.actions.borrow();
        actions.len() < FEW_ACTIONS && actions.iter().map(|it| it.1).sum::<usize>() < FEW_BYTES
    }

    /// When to call [`Self::handle`] with [`Event::Timer`].
    #[must_use]
    pub fn deadline(&self) -> Option<u64> {
        self.api.timers.borrow_mut().next()
    }

    /// What `Application.xml` says.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.api.settings
    }

    /// Whether the script names `onBWDone`. Clients then get none from the server when they connect.
    #[must_use]
    pub fn calls_bandwidth_done(&self) -> bool {
        self.api.calls_bandwidth_done.get()
    }

    /// Bytes of its heap.
    #[must_use]
    pub fn memory(&self) -> usize {
        usize::try_from(self.runtime.memory_usage().malloc_size).unwrap_or_default()
    }

    fn dispatch(
        &mut self,
        handler: &str,
        args: Vec<Argument>,
        called: Option<Called>,
        now: u64,
    ) -> bool {
        self.api
            .earlier_actions
            .set(self.api.actions.borrow().len());
        let answer = self.run(handler, args, called, now);
        if self.api.uses_durable.get() {
            self.keep_durable(now);
        }
        answer
    }

    fn run(
        &mut self,
        handler: &str,
        args: Vec<Argument>,
        called: Option<Called>,
        now: u64,
    ) -> bool {
        self.begin(now);
        let handled = self.context.with(|ctx| {
            let returned = self.call(&ctx, handler, args);
            let handled = returned.and_then(|value| {
                let is_wanted = value.as_bool() != Some(false);
                if let Some(called) = &called {
                    self.answer(&ctx, called, &value)?;
                }
                Ok(is_wanted)
            });
            handled.map_err(|_| Failure::caught(&ctx))
        });
        // A promise that fails has nobody to tell.
        let _ = self.context.with(|ctx| ctx.drain_jobs());
        self.deadline.set(None);
        self.log_limit();
        match handled {
            Ok(answer) => answer,
            Err(mut failure) => {
                if let Some(Called {
                    client,
                    request,
                    method,
                }) = called
                {
                    let why = format!("The method has failed ({method}).");
                    let fail = Action::Fail {
                        client,
                        request,
                        why,
                    };
                    self.api.push_own(fail);
                }
                if failure.is_exhausted && self.memory() < self.memory_max / 2 {
                    // The engine throws it, too, when there is no room for an error.
                    let why =
                        "null was thrown, or a value was too large for the memory (apps.memory)";
                    failure = Failure::new(why);
                }
                self.report(&failure, now);
                true
            }
        }
    }

    /// The result of a client's call, unless it follows later.
    fn answer<'js>(
        &self,
        ctx: &Ctx<'js>,
        called: &Called,
        value: &Value<'js>,
    ) -> rquickjs::Result<()> {
        if value.is_symbol() {
            return Ok(());
        }
        // A script that has caught the error of a limit can still answer.
        let args = self.api.args(ctx, Vec::new(), RESERVE_BYTES);
        let result = Action::Result {
            client: called.client,
            request: called.request,
            value: args.read(value)?,
        };
        self.api.push(ctx, result, &args.charge)
    }

    fn call<'js>(
        &self,
        ctx: &Ctx<'js>,
        handler: &str,
        args: Vec<Argument>,
    ) -> rquickjs::Result<Value<'js>> {
        let (Some(on), Some(helpers)) = (self.on.clone(), self.api.helpers.borrow().clone()) else {
            return Ok(Value::new_undefined(ctx.clone()));
        };
        let handler: Function<'_> = on.restore(ctx)?.get(handler)?;
        let mut call = rquickjs::function::Args::new_unsized(ctx.clone());
        for argument in args {
            call.push_arg(show(ctx, &helpers, argument)?)?;
        }
        handler.call_arg(call)
    }

    /// Logs a failure, and tells the script of it.
    fn report(&mut self, failure: &Failure, now: u64) {
        let info = Amf::object([
            ("code", Amf::from("Application.Script.Error")),
            ("level", "error".into()),
            ("description", failure.message.as_str().into()),
            ("filename", failure.file.as_str().into()),
            ("lineno", f64::from(failure.line).into()),
            ("linebuf", "".into()),
        ]);
        self.api.push_own(Action::Failed(failure.clone()));
        if failure.is_exhausted {
            return;
        }
        self.begin(now);
        // A handler of failures that fails itself is not asked again.
        let failed = self.context.with(|ctx| {
            let told = self.call(&ctx, "error", vec![info.into()]);
            told.err().map(|_| Failure::caught(&ctx))
        });
        self.deadline.set(None);
        self.log_limit();
        if let Some(failure) = failed {
            self.api.push_own(Action::Failed(failure));
        }
    }
}

impl Drop for Isolate {
    fn drop(&mut self) {
        // What lives in the engine must be released before it.
        self.on = None;
        self.api.helpers.replace(None);
    }
}

fn show<'js>(
    ctx: &Ctx<'js>,
    helpers: &Helpers,
    argument: Argument,
) -> rquickjs::Result<Value<'js>> {
    match argument {
        Argument::Value(value) => to_js(ctx, helpers, &value),
        Argument::List(list) => {
            let array = Array::new(ctx.clone())?;
            for (place, argument) in list.into_iter().enumerate() {
                array.set(place, show(ctx, helpers, argument)?)?;
            }
            Ok(array.into_value())
        }
    }
}
