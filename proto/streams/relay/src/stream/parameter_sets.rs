//! Repeats a changed H.264 configuration inside the next key frame.
//!
//! RTMP carries the parameter sets of H.264 in a message of their own. VLC reads that message only
//! when it begins to play, and decodes what follows a later one with the first sets: pictures of
//! another size are garbage. Every decoder accepts parameter sets inside a picture, so the first key
//! frame after a changed configuration carries them too. All other frames stay as published.

use bytes::Bytes;
use model::{Class, Frame, Kind};
use segment::with_parameter_sets;

/// The H.264 configuration in force.
#[derive(Debug, Default)]
pub(super) struct ParameterSets {
    config: Option<Bytes>,
    /// It has changed, and no key frame has carried it yet.
    due: bool,
}

impl ParameterSets {
    /// Inspects each frame in order, and adds the parameter sets to the key frame that needs them.
    pub(super) fn complete(&mut self, frame: &mut Frame) {
        match (frame.kind, frame.class) {
            (Kind::Video, Class::Config) => {
                let known = self.config.as_ref();
                if known.is_none_or(|known| *known != frame.payload) {
                    self.due = known.is_some();
                    // A slice would keep the whole buffer that it was read into.
                    self.config = Some(Bytes::copy_from_slice(&frame.payload));
                }
            }
            (Kind::Video, Class::Key) if self.due => {
                self.due = false;
                let config = self.config.as_deref().unwrap_or_default();
                if let Some(whole) = with_parameter_sets(config, &frame.payload) {
                    frame.payload = whole;
                }
            }
            (Kind::Video | Kind::Audio | Kind::Data, _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{FourCc, MediaTime, Slot};

    use super::*;

    fn config(level: u8) -> Vec<u8> {
        let sets = [0xe1, 0, 3, 0x67, 0x42, level, 1, 0, 2, 0x68, 0xce];
        [&[0x17, 0, 0, 0, 0, 1, 0x42, 0xc0, level, 0xff][..], &sets].concat()
    }

    fn given(sets: &mut ParameterSets, class: Class, payload: &[u8]) -> Vec<u8> {
        let mut frame = Frame {
            kind: Kind::Video,
            class,
            codec: FourCc(*b"avc1"),
            slot: Slot(0),
            time: MediaTime(0),
            payload: Bytes::copy_from_slice(payload),
        };
        sets.complete(&mut frame);
        frame.payload.to_vec()
    }

    #[test]
    fn the_first_key_frame_after_a_changed_configuration_carries_it() {
        let key = [0x17, 1, 0, 0, 40, 0, 0, 0, 2, 0x65, 7];
        let mut sets = ParameterSets::default();
        for level in [10, 10] {
            given(&mut sets, Class::Config, &config(level));
            assert_eq!(given(&mut sets, Class::Key, &key), key);
        }
        assert_eq!(given(&mut sets, Class::Config, &config(20)), config(20));
        let written = [0, 0, 0, 3, 0x67, 0x42, 20, 0, 0, 0, 2, 0x68, 0xce];
        let whole = [&key[..5], &written, &key[5..]].concat();
        assert_eq!(given(&mut sets, Class::Key, &key), whole);
        assert_eq!(given(&mut sets, Class::Key, &key), key, "once is enough");
    }
}
