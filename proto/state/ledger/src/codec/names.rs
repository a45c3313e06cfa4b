//! The types of the model.

use std::num::NonZeroU64;

use model::{
    AppInstance, AppName, EdgeId, EdgeLife, Epoch, InstanceName, LogIndex, NodeId, ObjectKey,
    ObjectKind, ObjectName, OriginId, Policy, SessionId, SlotName, SlotOp, SlotValue, StreamKey,
    StreamName, Version, VhostName,
};

use super::{Coded, Error, Reader, layout, put_bytes, put_u64};
use crate::limits::{COMMAND_BYTES_MAX, TEXT_BYTES_MAX};
use crate::name::LogName;

/// Names are their text.
macro_rules! name {
    ($($name:ident),*) => {$(
        impl Coded for $name {
            fn put(&self, to: &mut Vec<u8>) {
                put_bytes(to, self.as_str().as_bytes());
            }
            fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
                Ok(Self::new(from.text(Self::MAX_LEN)?)?)
            }
        }
    )*};
}
name!(
    VhostName,
    AppName,
    InstanceName,
    StreamName,
    ObjectName,
    SlotName,
    EdgeId,
    OriginId
);

/// Numbers are numbers.
macro_rules! number {
    ($($name:ident),*) => {$(
        impl Coded for $name {
            fn put(&self, to: &mut Vec<u8>) {
                put_u64(to, self.0.into());
            }
            fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
                Ok(Self(from.u64()?.try_into().map_err(|_| Error::Number)?))
            }
        }
    )*};
}
number!(Epoch, LogIndex, LogName, Version);

layout! {
    struct AppInstance { vhost, app, instance }
    struct StreamKey { at, name }
    struct ObjectKey { at, name }
    struct EdgeLife { edge, incarnation }
    enum ObjectKind { 0 => Temporary, 1 => Persistent, }
    enum Policy { 0 => Optimistic, 1 => LastWriterWins, }
    enum SlotOp {
        0 => Set { slot, value },
        1 => Remove { slot },
        2 => Clear,
    }
}

impl Coded for u64 {
    fn put(&self, to: &mut Vec<u8>) {
        put_u64(to, *self);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        from.u64()
    }
}

impl Coded for u32 {
    fn put(&self, to: &mut Vec<u8>) {
        put_u64(to, (*self).into());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        from.u64()?.try_into().map_err(|_| Error::Number)
    }
}

impl Coded for u16 {
    fn put(&self, to: &mut Vec<u8>) {
        put_u64(to, (*self).into());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        from.u64()?.try_into().map_err(|_| Error::Number)
    }
}

impl Coded for bool {
    fn put(&self, to: &mut Vec<u8>) {
        to.push((*self).into());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        match from.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(Error::Tag { of: "bool", tag }),
        }
    }
}

impl<T: Coded> Coded for Option<T> {
    fn put(&self, to: &mut Vec<u8>) {
        self.is_some().put(to);
        if let Some(value) = self {
            value.put(to);
        }
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        bool::take(from)?.then(|| T::take(from)).transpose()
    }
}

impl<A: Coded, B: Coded> Coded for (A, B) {
    fn put(&self, to: &mut Vec<u8>) {
        self.0.put(to);
        self.1.put(to);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok((A::take(from)?, B::take(from)?))
    }
}

impl<A: Coded, B: Coded, C: Coded> Coded for (A, B, C) {
    fn put(&self, to: &mut Vec<u8>) {
        self.0.put(to);
        self.1.put(to);
        self.2.put(to);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok((A::take(from)?, B::take(from)?, C::take(from)?))
    }
}

/// Text that an operator has written.
impl Coded for String {
    fn put(&self, to: &mut Vec<u8>) {
        put_bytes(to, self.as_bytes());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        from.text(TEXT_BYTES_MAX).map(str::to_owned)
    }
}

/// A hash.
impl Coded for [u8; 32] {
    fn put(&self, to: &mut Vec<u8>) {
        to.extend_from_slice(self);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        from.array()
    }
}

/// Drawn at random, so all sixteen bytes.
impl Coded for SessionId {
    fn put(&self, to: &mut Vec<u8>) {
        to.extend_from_slice(&self.0.to_be_bytes());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self(u128::from_be_bytes(from.array()?)))
    }
}

impl Coded for NodeId {
    fn put(&self, to: &mut Vec<u8>) {
        put_u64(to, self.0.get());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self(NonZeroU64::new(from.u64()?).ok_or(Error::Number)?))
    }
}

impl Coded for SlotValue {
    fn put(&self, to: &mut Vec<u8>) {
        put_bytes(to, &self.0);
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        // The ledger answers a value that is too large for a slot; the bytes are well-formed.
        Ok(Self(from.bytes("value", COMMAND_BYTES_MAX)?))
    }
}
