//! AMF0 and AMF3 values: bounded reading, canonical writing.
//!
//! AMF is how Flash peers write the arguments of commands, the metadata of streams and the
//! slots of shared objects. Bytes come in, a [`Value`] goes out, and back:
//!
//! ```text
//!             command::read ──(plain)──> rml_amf0 ──┐
//!   bytes ──>   amf0::read_all, read_prefix ────────┼──> Value ──> amf0::write, write_all ──> bytes
//!               amf3::read_all, read_prefix ────────┘              amf3::write, write_all
//! ```
//!
//! ```
//! # extern crate selvage_amf as amf;
//! use amf::{Value, amf0};
//!
//! let status = Value::object([
//!     ("level", Value::from("status")),
//!     ("code", Value::from("NetStream.Play.Start")),
//! ]);
//! let body = amf0::write_all(&["onStatus".into(), 0.0.into(), Value::Null, status])?;
//!
//! let values = amf0::read_all(&body)?;
//! assert_eq!(values[3].get("code").and_then(Value::as_str), Some("NetStream.Play.Start"));
//! # Ok::<(), amf::Error>(())
//! ```
//!
//! # One message, one table, one budget
//!
//! References in AMF refer to earlier parts of the same message. [`amf0::Decoder`] and
//! [`amf0::Encoder`] (and those of [`amf3`]) handle one message each, like the functions `read_all`
//! and `write_all`. `read_prefix` and `write` are for single values, such as the slot of a shared
//! object.
//!
//! * A reference to a container becomes another handle to it, never a copy. A reference to a
//!   container that is still open is a cycle and remains a [`Value::Reference`].
//! * `write_all` writes a repeated container as a reference, as AMF0 §2.9 requires. `write` repeats
//!   it, so that equal values have equal bytes, which can be compared and replicated. Use it also
//!   for peers that do not support references (such as librtmp).
//! * Depth, number of values and bytes are limited ([`limits`]), and a reference costs as much as
//!   its target. So reading, traversing and writing take bounded time and memory. Recursion is
//!   limited to [`limits::MAX_DEPTH`].
//!
//! # AMF3 inside AMF0
//!
//! The marker 0x11 switches to AMF3 for one value. The AMF3 tables (strings, traits, objects) are
//! empty at every switch, and references cannot cross it. The AMF0 writer switches for values that
//! AMF0 does not have: byte arrays, vectors, dictionaries, arrays with both a dense and a named
//! part, typed objects with sealed members or an externalizable body. If such a value refers to a
//! container around it, that container is written in AMF3, too.
//!
//! # What a round trip changes
//!
//! Reading what was written in the same format gives the same value, except:
//!
//! * Text that is not UTF-8 has U+FFFD instead of invalid sequences. Refusing the message would
//!   refuse streams with a title in Latin-1, which play everywhere else.
//! * AMF0: a [`Value::Integer`] becomes a number, [`Value::Xml`] an XML document.
//! * AMF3: [`Value::Unsupported`] becomes undefined, an integer of more than 29 bits a number, a
//!   date loses its zone, an ECMA array without names becomes a strict array, a typed object with
//!   members besides the sealed ones becomes dynamic, and without class or sealed members an
//!   object.
//! * An ECMA array at the end of a body may lack its end marker; it is written with one.
//! * Repeated keys are preserved in order; [`Value::get`] returns the last one.
//!
//! # Out of scope
//!
//! Serde, mapping to Rust types, AMF packets (the HTTP envelope of Flash Remoting), and
//! externalizable classes besides [`amf3::SINGLE_VALUE_CLASSES`]: the length of their bodies is
//! unknown, so reading ends with an error that names the class.

pub mod amf0;
pub mod amf3;
pub mod command;
pub mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod graph;
mod input;
#[cfg(feature = "json")]
pub mod json;
pub mod limits;
mod meter;
pub mod value;

pub use error::Error;
pub use value::Value;

#[cfg(test)]
mod tests;
