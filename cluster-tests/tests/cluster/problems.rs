//! Problems and events: the server says when the broadcast is off the air, and only then.

mod commands;
mod events;
mod matrix;
mod presence;
mod quiet;
mod reloading;
mod restarts;
mod scene;
