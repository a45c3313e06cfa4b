//! From the bytes of segments to frames, a few at a time.

use aes::Aes128Dec;
use aes::cipher::{Array, BlockModeDecrypt as _, InnerIvInit as _, KeyInit as _};
use bytes::Bytes;
use model::Frame;
use remux::{mp4, packed, ts};

use super::Fault;

/// Bytes that are read in one step. A whole segment would double the memory.
const STEP_BYTES: usize = 64 * ts::PACKET;

/// Bytes before the first packet of a transport stream. Some servers put the header of an image there.
const PREFIX_BYTES_MAX: usize = 16 << 10;

const BLOCK: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Container {
    Ts,
    Mp4,
    Packed,
}

impl Container {
    pub(super) fn detect(data: &[u8]) -> Option<Self> {
        if mp4::is_mp4(data) {
            Some(Self::Mp4)
        } else if packed::is_packed(data) {
            Some(Self::Packed)
        } else {
            has_packets(data).then_some(Self::Ts)
        }
    }
}

/// Whether packets of MPEG-TS begin at or near the beginning of `data`.
pub(super) fn has_packets(data: &[u8]) -> bool {
    let is_start = |at: usize| {
        let mut firsts = data[at..].iter().step_by(ts::PACKET).take(5);
        let least = if at == 0 { 1 } else { 5 };
        data.len() - at >= least * ts::PACKET && firsts.all(|it| *it == ts::SYNC)
    };
    (0..data.len().min(PREFIX_BYTES_MAX)).any(is_start)
}

/// Decrypts AES-128 in CBC mode, and removes the padding if there is one. A wrong key shows only in the content.
pub(super) fn decrypt(data: &mut Vec<u8>, key: &[u8; BLOCK], iv: u128) {
    let (blocks, _) = data.as_chunks_mut::<BLOCK>();
    let cipher = Aes128Dec::new(&Array(*key));
    let mut decryptor = cbc::Decryptor::inner_iv_init(cipher, &Array(iv.to_be_bytes()));
    decryptor.decrypt_blocks(Array::cast_slice_from_core_mut(blocks));
    let len = data.len() / BLOCK * BLOCK;
    data.truncate(len);
    if let Some(&last @ 1..=16) = data.last()
        && data[len - usize::from(last)..].iter().all(|it| *it == last)
    {
        data.truncate(len - usize::from(last));
    }
}

/// A downloaded segment.
pub(super) struct Download {
    pub(super) container: Container,
    pub(super) data: Bytes,
    /// The position of `data` in its file.
    pub(super) offset: u64,
    /// The init segment, if it is new.
    pub(super) init: Option<Bytes>,
}

/// Times of all containers include [`mp4::LEAD_MS`], so that they can be mixed.
#[derive(Default)]
pub(super) struct Demuxer {
    ts: ts::Reader,
    mp4: mp4::Reader,
    packed: packed::Reader,
    pub(super) container: Option<Container>,
    /// The bytes of the present segment, and how many of them have not been read.
    len: usize,
    rest: Bytes,
}

impl Demuxer {
    pub(super) fn held(&self) -> usize {
        self.len + self.ts.held()
    }

    /// Begins a segment, after [`Self::poll`] has returned `None`.
    pub(super) fn begin(&mut self, download: Download) -> Result<(), Fault> {
        let Download { data, init, .. } = download;
        (self.container, self.len) = (Some(download.container), data.len());
        match download.container {
            Container::Ts => {
                self.ts.push(&init.unwrap_or_default());
                self.ts.begin_segment();
                self.rest = data;
            }
            Container::Packed => self.rest = data.slice_ref(self.packed.begin(&data)),
            Container::Mp4 => {
                let read = init.map_or(Ok(()), |init| self.mp4.init(&init));
                let read = read.and_then(|()| self.mp4.push(data, download.offset));
                read.map_err(|error| Fault::new("broken", error.to_string()))?;
            }
        }
        Ok(())
    }

    /// The next segment does not continue the last one, so no frame waits for it.
    pub(super) fn finish(&mut self) {
        self.ts.finish();
    }

    /// The next frame; `None` at the end of the segment.
    pub(super) fn poll(&mut self) -> Option<Frame> {
        loop {
            if let Some(mut frame) = self.ts.poll_frame().or_else(|| self.packed.poll_frame()) {
                frame.time.0 += mp4::LEAD_MS.unsigned_abs();
                return Some(frame);
            }
            if self.rest.is_empty() {
                let frame = self.mp4.poll_frame();
                if frame.is_none() {
                    (self.rest, self.len) = (Bytes::new(), 0);
                }
                return frame;
            }
            let data = self.rest.split_to(self.rest.len().min(STEP_BYTES));
            match self.container == Some(Container::Packed) {
                true => self.packed.push(&data),
                false => self.ts.push(&data),
            }
        }
    }

    pub(super) const fn damaged(&self) -> u64 {
        self.ts.damaged()
    }

    pub(super) fn poll_notice(&mut self) -> Option<remux::Notice> {
        self.ts.poll_notice().or_else(|| self.mp4.poll_notice())
    }
}
