//! Decodes the body of a shared-object message.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use model::{SlotName, SlotValue};

use super::{Bounds, Error, ObjectMessage, WireEvent};
use crate::encoding::ObjectEncoding;
use crate::limits::OBJECT_NAME_BYTES_MAX;
use crate::object::value;

impl ObjectMessage {
    /// Decodes the body of a type 19 (`Amf0`) or 16 (`Amf3`). Values are slices of it.
    ///
    /// Unknown events are skipped, and so is surplus data of known ones. An event with several
    /// names or pairs becomes several events.
    ///
    /// # Errors
    /// The body is truncated or exceeds the bounds.
    pub fn decode(body: &Bytes, encoding: ObjectEncoding, bounds: Bounds) -> Result<Self, Error> {
        if body.len() > bounds.bytes {
            return Err(Error::TooLong { len: body.len() });
        }
        let mut body = Reader { body, rest: body };
        let mut names = Names::Plain;
        if encoding == ObjectEncoding::Amf3 {
            match body.u8()? {
                0 => {}
                3 => names = Names::Amf3(Vec::new()),
                other => return Err(Error::Format(other)),
            }
        }
        let name = names.next(&mut body)?;
        if name.len() > OBJECT_NAME_BYTES_MAX {
            return Err(Error::NameTooLong { len: name.len() });
        }
        let version = body.u32()?;
        let flags = body.u32()?;
        body.u32()?;
        let mut events = Events {
            list: Vec::new(),
            most: bounds.events,
        };
        while !body.is_empty() {
            let number = body.u8()?;
            let len = size(body.u32()?);
            let rest = body.take(len)?;
            let data = Reader { rest, ..body };
            events.read(number, data, &mut names)?;
        }
        Ok(Self {
            name,
            version,
            flags,
            events: events.list,
        })
    }
}

struct Events {
    list: Vec<WireEvent>,
    most: usize,
}

impl Events {
    fn push(&mut self, event: WireEvent) -> Result<(), Error> {
        if self.list.len() >= self.most {
            return Err(Error::TooManyEvents);
        }
        self.list.push(event);
        Ok(())
    }

    fn read(&mut self, number: u8, mut data: Reader<'_>, names: &mut Names) -> Result<(), Error> {
        match number {
            1 => self.push(WireEvent::Use),
            2 => self.push(WireEvent::Release),
            3 => self.pairs(number, data, names, |slot, value| {
                WireEvent::RequestChange { slot, value }
            }),
            4 => self.pairs(number, data, names, |slot, value| WireEvent::Change {
                slot,
                value,
            }),
            5 => self.slots(data, names, |slot| WireEvent::Success { slot }),
            6 => self.push(WireEvent::Send(data.rest())),
            7 => {
                let code = data.plain()?.into();
                // Some servers omit the level.
                let level = if data.is_empty() {
                    "".into()
                } else {
                    data.plain()?.into()
                };
                self.push(WireEvent::Status { code, level })
            }
            8 => self.push(WireEvent::Clear),
            9 => self.slots(data, names, |slot| WireEvent::Remove { slot }),
            10 => self.slots(data, names, |slot| WireEvent::RequestRemove { slot }),
            11 => {
                self.push(WireEvent::UseSuccess)?;
                // crtmpserver accepts pairs here.
                self.pairs(number, data, names, |slot, value| WireEvent::Change {
                    slot,
                    value,
                })
            }
            12 => {
                let slot = names.slot(&mut data)?;
                let number = data.u32()?;
                self.push(WireEvent::SlotNumber { slot, number })
            }
            13 => self.pairs(number, data, names, |slot, value| WireEvent::ChangeEcho {
                slot,
                value,
            }),
            14 => self.push(WireEvent::RequestClear),
            _ => Ok(()),
        }
    }

    fn slots(
        &mut self,
        mut data: Reader<'_>,
        names: &mut Names,
        event: impl Fn(SlotName) -> WireEvent,
    ) -> Result<(), Error> {
        while !data.is_empty() {
            self.push(event(names.slot(&mut data)?))?;
        }
        Ok(())
    }

    fn pairs(
        &mut self,
        number: u8,
        mut data: Reader<'_>,
        names: &mut Names,
        event: impl Fn(SlotName, SlotValue) -> WireEvent,
    ) -> Result<(), Error> {
        while !data.is_empty() {
            let slot = names.slot(&mut data)?;
            let Some((value, len)) = value::read(&data.rest()) else {
                let event = number;
                return self.push(WireEvent::Unreadable { event, slot });
            };
            data.take(len)?;
            self.push(event(slot, value))?;
        }
        Ok(())
    }
}

/// The format of names.
enum Names {
    /// With a u16 length.
    Plain,
    /// AMF3 strings, with the table of earlier ones.
    Amf3(Vec<Arc<str>>),
}

impl Names {
    fn next(&mut self, data: &mut Reader<'_>) -> Result<Arc<str>, Error> {
        let Self::Amf3(known) = self else {
            return data.plain().map(Arc::from);
        };
        // AMF3 §1.3.2: the low bit tells a string from a reference.
        let header = data.u29()?;
        let number = size(header >> 1);
        if header & 1 == 0 {
            return known.get(number).cloned().ok_or(Error::NoSuchName);
        }
        let name = Arc::<str>::from(data.text(number)?);
        // AMF3 §1.3.2: the empty string is never sent as a reference.
        if !name.is_empty() {
            known.push(name.clone());
        }
        Ok(name)
    }

    fn slot(&mut self, data: &mut Reader<'_>) -> Result<SlotName, Error> {
        let slot =
            |name: &str| SlotName::new(name).map_err(|_| Error::SlotTooLong { len: name.len() });
        match self {
            Self::Plain => slot(&data.plain()?),
            Self::Amf3(_) => slot(&self.next(data)?),
        }
    }
}

/// The unread part of a body.
struct Reader<'a> {
    body: &'a Bytes,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    fn rest(&self) -> Bytes {
        self.body.slice_ref(self.rest)
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], Error> {
        self.rest.split_off(..len).ok_or(Error::Truncated)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let array = *self.rest.first_chunk::<N>().ok_or(Error::Truncated)?;
        self.take(N)?;
        Ok(array)
    }

    fn u8(&mut self) -> Result<u8, Error> {
        self.array().map(|[byte]| byte)
    }

    fn u32(&mut self) -> Result<u32, Error> {
        self.array().map(u32::from_be_bytes)
    }

    /// AMF3 §1.3.1: seven bits in each of three bytes, eight in the fourth.
    fn u29(&mut self) -> Result<u32, Error> {
        let mut number = 0;
        for _ in 0..3 {
            let byte = self.u8()?;
            number = number << 7 | u32::from(byte & 0x7f);
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Ok(number << 8 | u32::from(self.u8()?))
    }

    fn plain(&mut self) -> Result<Cow<'a, str>, Error> {
        let len = self.array().map(u16::from_be_bytes)?;
        self.text(usize::from(len))
    }

    /// Invalid UTF-8 is replaced by U+FFFD, as everywhere in AMF.
    fn text(&mut self, len: usize) -> Result<Cow<'a, str>, Error> {
        Ok(String::from_utf8_lossy(self.take(len)?))
    }
}

fn size(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
