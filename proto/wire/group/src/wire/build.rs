//! Writing messages of any length.

use bytes::{BufMut as _, Bytes, BytesMut};
use rtmfp::address::Address;
use rtmfp::vlu;
use rtmfp::wire::Writer;

/// A message that grows.
pub(super) struct Build(BytesMut);

impl Build {
    /// A message of this kind, with room for `len` further bytes.
    pub(super) fn new(kind: u8, len: usize) -> Self {
        let mut message = BytesMut::with_capacity(1 + len);
        message.put_u8(kind);
        Self(message)
    }

    pub(super) fn u8(mut self, value: u8) -> Self {
        self.0.put_u8(value);
        self
    }

    pub(super) fn u32(mut self, value: u32) -> Self {
        self.0.put_u32(value);
        self
    }

    pub(super) fn vlu(mut self, value: u64) -> Self {
        let mut buffer = [0; vlu::LEN_MAX];
        let len = vlu::write(value, &mut buffer).unwrap_or_default();
        self.0.put_slice(&buffer[..len]);
        self
    }

    pub(super) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.put_slice(bytes);
        self
    }

    /// An option: its length, type and value.
    pub(super) fn option(self, kind: u64, value: &[u8]) -> Self {
        let len = vlu::len(kind) + value.len();
        self.vlu(len as u64).vlu(kind).bytes(value)
    }

    /// An option with a number.
    pub(super) fn number(self, kind: u64, value: u64) -> Self {
        let mut buffer = [0; vlu::LEN_MAX];
        let len = vlu::write(value, &mut buffer).unwrap_or_default();
        self.option(kind, &buffer[..len])
    }

    /// An option with addresses.
    pub(super) fn addresses(self, kind: u64, addresses: &[Address]) -> Self {
        let mut buffer = vec![0; addresses.len() * Address::LEN_MAX];
        let mut out = Writer::new(&mut buffer);
        for address in addresses {
            // The buffer is long enough.
            let _ = address.write(&mut out);
        }
        self.option(kind, out.written())
    }

    pub(super) fn finish(self) -> Bytes {
        self.0.freeze()
    }
}
