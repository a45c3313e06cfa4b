//! Encodes the body of a shared-object message.

use bytes::{BufMut, Bytes, BytesMut};
use model::SlotName;

use super::{ObjectMessage, WireEvent};
use crate::encoding::ObjectEncoding;
use crate::limits::{ECHO_MAX, OBJECT_NAME_BYTES_MAX};

impl ObjectMessage {
    /// Encodes the body of a type 19 (`Amf0`) or 16 (`Amf3`). Values are not converted;
    /// [`body`](crate::object::body) does that for AMF0 clients.
    #[must_use]
    pub fn encode(&self, encoding: ObjectEncoding) -> Bytes {
        let mut writer = Writer::new(encoding, &self.name, self.version, self.flags);
        for event in &self.events {
            writer.event(event);
        }
        writer.finish()
    }
}

/// Encodes a body event by event.
pub(crate) struct Writer {
    out: BytesMut,
}

impl Writer {
    pub(crate) fn new(encoding: ObjectEncoding, name: &str, version: u32, flags: u32) -> Self {
        let mut out = BytesMut::with_capacity(256);
        if encoding == ObjectEncoding::Amf3 {
            out.put_u8(0);
        }
        put_text(&mut out, name);
        out.put_u32(version);
        out.put_u32(flags);
        out.put_u32(0);
        Self { out }
    }

    pub(crate) fn event(&mut self, event: &WireEvent) {
        match event {
            WireEvent::Use => self.empty(1),
            WireEvent::Release => self.empty(2),
            WireEvent::RequestChange { slot, value } => self.pair(3, slot, &value.0),
            WireEvent::Change { slot, value } => self.pair(4, slot, &value.0),
            WireEvent::Success { slot } => self.slot(5, slot),
            WireEvent::Send(payload) => self.send(payload),
            WireEvent::Status { code, level } => self.status(code, level),
            WireEvent::Clear => self.empty(8),
            WireEvent::Remove { slot } => self.slot(9, slot),
            WireEvent::RequestRemove { slot } => self.slot(10, slot),
            WireEvent::UseSuccess => self.empty(11),
            WireEvent::SlotNumber { slot, number } => self.pair(12, slot, &number.to_be_bytes()),
            WireEvent::ChangeEcho { slot, value } => self.pair(13, slot, &value.0),
            WireEvent::RequestClear => self.empty(14),
            WireEvent::Unreadable { .. } => {}
        }
    }

    pub(crate) fn empty(&mut self, number: u8) {
        self.put(number, |_| {});
    }

    pub(crate) fn slot(&mut self, number: u8, slot: &SlotName) {
        self.put(number, |out| put_text(out, slot.as_str()));
    }

    pub(crate) fn pair(&mut self, number: u8, slot: &SlotName, value: &[u8]) {
        self.put(number, |out| {
            put_text(out, slot.as_str());
            out.put_slice(value);
        });
    }

    pub(crate) fn send(&mut self, payload: &[u8]) {
        self.put(6, |out| out.put_slice(payload));
    }

    pub(crate) fn status(&mut self, code: &str, level: &str) {
        self.put(7, |out| {
            put_text(out, crate::status::cut(code));
            put_text(out, crate::status::cut(level));
        });
    }

    pub(crate) fn finish(self) -> Bytes {
        self.out.freeze()
    }

    fn put(&mut self, number: u8, data: impl FnOnce(&mut BytesMut)) {
        self.out.put_u8(number);
        let at = self.out.len();
        self.out.put_u32(0);
        data(&mut self.out);
        // The limits of this crate keep bodies far below 4 GiB.
        let len = u32::try_from(self.out.len() - at - 4).unwrap_or(u32::MAX);
        if let Some(place) = self.out.get_mut(at..at + 4) {
            place.copy_from_slice(&len.to_be_bytes());
        }
    }
}

/// Writes a string with its length. Longer strings than 64 KiB are truncated; names are checked
/// where they are created.
fn put_text(out: &mut BytesMut, text: &str) {
    let text = &text[..text.floor_char_boundary(usize::from(u16::MAX))];
    out.put_u16(u16::try_from(text.len()).unwrap_or(u16::MAX));
    out.put_slice(text.as_bytes());
}

const _: () = assert!(SlotName::MAX_LEN <= 0xFFFF && OBJECT_NAME_BYTES_MAX <= 0xFFFF);

const _: () = assert!(ECHO_MAX <= 0xFFFF);
