//! How the journal stores events: the newest as JSON, and the others in compressed blocks.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use zlib_rs::{DeflateConfig, InflateConfig, ReturnCode};

use crate::event::Event;

/// The number of events in a block. Most readers want only the newest events, so at least this many stay uncompressed.
const BLOCK_EVENTS: usize = 64;

/// A stored event.
#[derive(Debug)]
pub(super) struct Encoded {
    pub(super) source: u32,
    pub(super) number: u64,
    json: Json,
}

#[derive(Debug)]
enum Json {
    Plain(Box<[u8]>),
    /// A range of the block's text.
    InBlock(Arc<Block>, Range<usize>),
}

#[derive(Debug)]
struct Block {
    compressed: Box<[u8]>,
    text_len: usize,
}

impl Encoded {
    pub(super) fn of(event: &Event) -> Self {
        let json = serde_json::to_vec(event).unwrap_or_default();
        Self {
            source: event.source,
            number: event.number,
            // A copy has the exact size. The allocator would shrink the vector in place and keep its whole block.
            json: Json::Plain(json.as_slice().into()),
        }
    }

    fn plain(&self) -> Option<&[u8]> {
        match &self.json {
            Json::Plain(json) => Some(json),
            Json::InBlock(..) => None,
        }
    }
}

/// Makes a block as soon as enough events are uncompressed. Call this after each new event.
pub(super) fn compress_older(events: &mut VecDeque<Encoded>) {
    let Some(first) = events.len().checked_sub(2 * BLOCK_EVENTS) else {
        return;
    };
    let older = first..first + BLOCK_EVENTS;
    let texts: Option<Vec<_>> = events.range(older.clone()).map(Encoded::plain).collect();
    let Some(block) = texts.and_then(|texts| Block::of(&texts.concat())) else {
        return;
    };
    let mut start = 0;
    for event in events.range_mut(older) {
        let end = start + event.plain().map_or(0, <[u8]>::len);
        event.json = Json::InBlock(block.clone(), start..end);
        start = end;
    }
}

impl Block {
    fn of(text: &[u8]) -> Option<Arc<Self>> {
        let mut room = vec![0; zlib_rs::compress_bound(text.len())];
        let (compressed, code) = zlib_rs::compress_slice(&mut room, text, DeflateConfig::default());
        let (compressed, text_len) = (Box::from(&*compressed), text.len());
        (code == ReturnCode::Ok).then(|| {
            Arc::new(Self {
                compressed,
                text_len,
            })
        })
    }
}

/// Decodes events. Consecutive events of one block need only one decompression.
#[derive(Default)]
pub(super) struct Decoder<'a> {
    block: Option<&'a Block>,
    text: Vec<u8>,
}

impl<'a> Decoder<'a> {
    pub(super) fn decode(&mut self, event: &'a Encoded) -> Option<Event> {
        let json = match &event.json {
            Json::Plain(json) => &**json,
            Json::InBlock(block, range) => self.text_of(block).get(range.clone())?,
        };
        serde_json::from_slice(json).ok()
    }

    fn text_of(&mut self, block: &'a Block) -> &[u8] {
        if self
            .block
            .replace(block)
            .is_none_or(|last| !std::ptr::eq(last, block))
        {
            self.text.resize(block.text_len, 0);
            let (text, _) = zlib_rs::decompress_slice(
                &mut self.text,
                &block.compressed,
                InflateConfig::default(),
            );
            let len = text.len();
            self.text.truncate(len);
        }
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Tracing;

    #[test]
    fn older_events_shrink_and_decode_unchanged_also_after_a_source_was_removed() {
        let (mut stored, mut expected) = (VecDeque::new(), Vec::new());
        for number in 1..1000_u32 {
            let event = Event {
                source: number % 3,
                number: number.into(),
                node: "edge".to_owned(),
                at_ms: u64::from(number) * 997,
                what: "é\n".repeat(number as usize % 40).into(),
                tracing: Tracing::default(),
            };
            stored.push_back(Encoded::of(&event));
            compress_older(&mut stored);
            expected.push(event);
            if number % 300 == 0 {
                stored.retain(|it| it.source != 0);
                expected.retain(|it| it.source != 0);
            }
            assert!(stored.iter().filter_map(Encoded::plain).count() < 2 * BLOCK_EVENTS);
        }
        let mut decoder = Decoder::default();
        let events: Option<Vec<_>> = stored.iter().map(|it| decoder.decode(it)).collect();
        assert_eq!(events, Some(expected));
        let block = decoder.block.unwrap();
        assert!(block.compressed.len() < block.text_len / 4);
    }
}
