//! Outputs of a stream. An edge subscribes to a stream once, whatever its outputs are. Each is opened with a
//! [`Grant`](crate::access::Grant).
//!
//! An output that runs in a task of its own reads with a [`Reader`]. One that needs every event implements
//! [`relay::Output`] and subscribes with [`Handle::subscribe`](crate::cluster::streams::Handle::subscribe), as
//! [`viewers`] does.

pub(crate) mod frame_traces;
pub(crate) mod reader;
mod recordings;
mod refusal;
pub(crate) mod run;
pub(crate) mod segments;
pub(crate) mod tap;
mod times;
pub(crate) mod viewers;

pub(crate) use self::reader::{Next, Reader, Readers};
pub(crate) use self::recordings::Recordings;
pub(crate) use self::refusal::Full;
