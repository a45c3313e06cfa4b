//! Startup chunks, and fragments of packets (RFC 7016 §2.3.1 to §2.3.8).

use crate::address::Address;
use crate::wire::{NoRoom, Reader, Writer};

/// A part of a packet that was too long for the path (§2.3.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PacketFragment<'a> {
    /// Whether more parts follow this one.
    pub more: bool,
    /// The number of the fragmented packet.
    pub packet: u64,
    /// The index of this part, from 0.
    pub index: u64,
    /// The bytes; never empty.
    pub bytes: &'a [u8],
}

const MORE_FRAGMENTS: u8 = 0x80;

impl<'a> PacketFragment<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        let chunk = Self {
            more: reader.u8()? & MORE_FRAGMENTS != 0,
            packet: reader.vlu()?,
            index: reader.vlu()?,
            bytes: reader.take_rest(),
        };
        (!chunk.bytes.is_empty()).then_some(chunk)
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.u8(if self.more { MORE_FRAGMENTS } else { 0 })?;
        out.vlu(self.packet)?;
        out.vlu(self.index)?;
        out.bytes(self.bytes)
    }
}

/// An initiator looks for an endpoint (§2.3.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitiatorHello<'a> {
    /// The requested endpoint.
    pub discriminator: &'a [u8],
    /// A tag to repeat in the response.
    pub tag: &'a [u8],
}

impl<'a> InitiatorHello<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        Some(Self {
            discriminator: reader.counted()?,
            tag: reader.take_rest(),
        })
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.counted(self.discriminator)?;
        out.bytes(self.tag)
    }
}

/// An [`InitiatorHello`] forwarded over an established session (§2.3.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardedHello<'a> {
    /// The requested endpoint.
    pub discriminator: &'a [u8],
    /// The initiator's address, which the response goes to.
    pub reply: Address,
    /// A tag to repeat in the response.
    pub tag: &'a [u8],
}

impl<'a> ForwardedHello<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        Some(Self {
            discriminator: reader.counted()?,
            reply: Address::take(reader)?,
            tag: reader.take_rest(),
        })
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.counted(self.discriminator)?;
        self.reply.write(out)?;
        out.bytes(self.tag)
    }
}

/// The requested endpoint responds (§2.3.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponderHello<'a> {
    /// The tag of the hello.
    pub tag: &'a [u8],
    /// The cookie that the initiator has to return: the responder's only state.
    pub cookie: &'a [u8],
    /// The responder's certificate.
    pub certificate: &'a [u8],
}

impl<'a> ResponderHello<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        Some(Self {
            tag: reader.counted()?,
            cookie: reader.counted()?,
            certificate: reader.take_rest(),
        })
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.counted(self.tag)?;
        out.counted(self.cookie)?;
        out.bytes(self.certificate)
    }
}

/// The addresses of a [`Redirect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redirects<'a> {
    /// As received, with valid syntax.
    Wire(&'a [u8]),
    /// To be encoded.
    List(&'a [Address]),
}

impl<'a> Redirects<'a> {
    /// The addresses, in order.
    pub fn iter(&self) -> impl Iterator<Item = Address> + use<'a> {
        let (mut wire, list): (Reader<'a>, &'a [Address]) = match *self {
            Self::Wire(bytes) => (Reader::new(bytes), &[]),
            Self::List(list) => (Reader::new(&[]), list),
        };
        std::iter::from_fn(move || Address::take(&mut wire)).chain(list.iter().copied())
    }
}

/// Other addresses of the requested endpoint (§2.3.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Redirect<'a> {
    /// The tag of the hello.
    pub tag: &'a [u8],
    /// The addresses. An empty list means the source address of this packet: an *implied
    /// redirect*, which opens NATs on both sides.
    pub to: Redirects<'a>,
}

impl<'a> Redirect<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        let tag = reader.counted()?;
        let to = reader.rest();
        while !reader.is_empty() {
            Address::take(reader)?;
        }
        Some(Self {
            tag,
            to: Redirects::Wire(to),
        })
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.counted(self.tag)?;
        match self.to {
            Redirects::Wire(bytes) => out.bytes(bytes),
            Redirects::List(list) => list.iter().try_for_each(|address| address.write(out)),
        }
    }
}

/// The cookie was made for another address; this is a new one (§2.3.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponderHelloCookieChange<'a> {
    /// The refused cookie.
    pub old: &'a [u8],
    /// The new cookie, to be used and signed.
    pub new: &'a [u8],
}

impl<'a> ResponderHelloCookieChange<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        Some(Self {
            old: reader.counted()?,
            new: reader.take_rest(),
        })
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.counted(self.old)?;
        out.bytes(self.new)
    }
}

/// The initiator's part of the key agreement (§2.3.7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitiatorKeying<'a> {
    /// The session id for packets to the initiator.
    pub session: u32,
    /// The responder's cookie.
    pub cookie: &'a [u8],
    /// The initiator's certificate.
    pub certificate: &'a [u8],
    /// The initiator's keying component.
    pub component: &'a [u8],
    /// The signature over all of the above.
    pub signature: &'a [u8],
}

impl<'a> InitiatorKeying<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        Some(Self {
            session: reader.u32()?,
            cookie: reader.counted()?,
            certificate: reader.counted()?,
            component: reader.counted()?,
            signature: reader.take_rest(),
        })
    }

    /// Writes the signed part.
    ///
    /// # Errors
    /// It does not fit.
    pub fn write_signed(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.u32(self.session)?;
        out.counted(self.cookie)?;
        out.counted(self.certificate)?;
        out.counted(self.component)
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        self.write_signed(out)?;
        out.bytes(self.signature)
    }
}

/// The responder's part of the key agreement (§2.3.8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponderKeying<'a> {
    /// The session id for packets to the responder.
    pub session: u32,
    /// The responder's keying component.
    pub component: &'a [u8],
    /// The signature over the above and the initiator's component.
    pub signature: &'a [u8],
}

impl<'a> ResponderKeying<'a> {
    pub(super) fn parse(reader: &mut Reader<'a>) -> Option<Self> {
        Some(Self {
            session: reader.u32()?,
            component: reader.counted()?,
            signature: reader.take_rest(),
        })
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        out.u32(self.session)?;
        out.counted(self.component)?;
        out.bytes(self.signature)
    }
}
