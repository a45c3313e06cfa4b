//! A player's view: a cursor, and a selection of the stream.

use std::borrow::Cow;

use flv::Tracks;
use model::{Class, Floor, Frame, Kind, MediaTime, Position, Sequenced, Slot};

use crate::backlog::{Backlog, Read};
use crate::cursor::{Cursor, JoinAt};
use crate::limits::JOIN_MS;

/// A player's reader: a [`Cursor`] behind a [`Selection`].
///
/// Links between processes read with a plain cursor, since their other end needs every
/// frame; players read with a view, which leaves out what they cannot decode or do not want
/// and never hands out a `Clear`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    cursor: Cursor,
    selection: Selection,
    /// `None` once the view has read an open frame.
    floor: Option<Floor>,
    past: Past,
}

/// What a view does with the frames that were published before it joined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Past {
    /// The view reads them, or is beyond them.
    #[default]
    Read,
    /// The view withholds them, and has not joined yet.
    Awaited,
    /// The view has joined at a key frame of this track. The past ends with the track's next key frame, or at this time.
    Withheld(Slot, MediaTime),
}

impl View {
    /// As [`Self::join`], at a key frame that is at most `join_ms` milliseconds old.
    #[must_use]
    pub fn join_within(join_ms: u32) -> Self {
        Self {
            cursor: Cursor::join_within(join_ms),
            ..Self::default()
        }
    }

    /// Leaves out the frames that `floor` covers. A later call replaces the floor.
    pub const fn set_floor(&mut self, floor: Floor) {
        self.floor = Some(floor);
    }

    /// Whether the view has read no open frame since [`Self::set_floor`]. Its owner must keep the floor up to date until then.
    #[must_use]
    pub const fn needs_floor(&self) -> bool {
        self.floor.is_some()
    }

    fn is_closed(&mut self, Sequenced { at, frame }: &Sequenced) -> bool {
        self.floor.take_if(|floor| !floor.covers(*at));
        self.floor.is_some() && frame.class != Class::Config
    }

    /// Leaves out the frames from the key frame at which the player joins until the next one. A player that waits for a
    /// publish still gets all of that publish.
    #[must_use]
    pub fn without_past(mut self) -> Self {
        // A join at the head of a backlog that is still arriving would lie in the past.
        self.cursor.join_ms = self.cursor.join_ms.max(JOIN_MS);
        self.past = Past::Awaited;
        self
    }

    /// Must be called for every frame, in order.
    fn withholds(&mut self, Sequenced { at, frame }: &Sequenced) -> bool {
        let is_key = frame.class == Class::Key;
        self.past = match self.past {
            Past::Read => return false,
            Past::Awaited if is_key && at.seq > 0 => {
                let until = frame.time.0.saturating_add(self.cursor.join_ms.into());
                Past::Withheld(frame.slot, MediaTime(until))
            }
            Past::Withheld(slot, until)
                if at.seq > 0 && frame.time <= until && !(is_key && frame.slot == slot) =>
            {
                self.past
            }
            Past::Awaited | Past::Withheld(..) => {
                self.past = Past::Read;
                self.receive_video(self.selection.video);
                return false;
            }
        };
        frame.class != Class::Config
    }

    /// A player that has everything up to and including `last`, so that it can decode what follows.
    #[must_use]
    pub const fn resume_after(last: Position) -> Self {
        let cursor = Cursor::resume_after(last);
        let mut selection = Selection::all();
        if let Some(next) = cursor.next() {
            selection.resume_at(next);
        }
        Self {
            cursor,
            selection,
            floor: None,
            past: Past::Read,
        }
    }

    /// One that begins with the oldest frame that there is.
    #[must_use]
    pub fn from_tail() -> Self {
        Self {
            cursor: Cursor::from_tail(),
            ..Self::default()
        }
    }

    /// The next item for the player.
    pub fn read<'a>(&mut self, backlog: &'a Backlog) -> Read<'a> {
        loop {
            match backlog.read(&mut self.cursor) {
                Read::Frame(item) if self.withholds(item) || self.is_closed(item) => {}
                Read::Frame(item) if !self.selection.admits(item, backlog.is_keyless(item.at)) => {}
                read @ (Read::Frame(_) | Read::Pending) => return read,
                Read::InForce { frame, .. } if !self.selection.tracks.has(frame) => {
                    self.selection.restart();
                }
                read @ (Read::InForce { .. } | Read::Skipped { .. }) => {
                    self.selection.restart();
                    return read;
                }
            }
        }
    }

    /// Sets the tracks that the player wants. Call it before each read, and before comparing views.
    ///
    /// It has no effect until the backlog has had a multitrack message. So all players of other streams have equal views, and
    /// share what is encoded for them.
    pub const fn select_tracks(&mut self, wanted: Tracks, backlog: &Backlog) {
        self.selection.tracks = match backlog.is_multitrack() {
            true => wanted,
            false => Tracks::All,
        };
    }

    /// The tracks that are selected.
    #[must_use]
    pub const fn tracks(&self) -> Tracks {
        self.selection.tracks
    }

    /// A frame that this view has read, in the form in which the player gets it.
    #[must_use]
    pub fn present<'a>(&self, frame: &'a Frame) -> Cow<'a, Frame> {
        self.tracks().select(frame).unwrap_or(Cow::Borrowed(frame))
    }

    /// NetStream `receiveAudio`.
    pub const fn receive_audio(&mut self, wanted: bool) {
        self.selection.receive_audio(wanted);
    }

    /// NetStream `receiveVideo`. Without video the player no longer waits for key frames;
    /// when it wants video again, it gets it from the next key frame on, and audio
    /// meanwhile.
    pub const fn receive_video(&mut self, wanted: bool) {
        self.selection.receive_video(wanted);
        let needs_key = wanted || matches!(self.past, Past::Awaited);
        self.cursor
            .set_join_at(if needs_key { JoinAt::Key } else { JoinAt::Head });
    }

    /// Whether the player wants pictures.
    #[must_use]
    pub const fn wants_video(&self) -> bool {
        self.selection.video
    }

    /// Skips to the live end, see [`Cursor::rejoin`].
    pub const fn rejoin(&mut self) {
        self.cursor.rejoin();
    }

    /// How many frames the player is behind.
    #[must_use]
    pub fn lag_frames(&self, backlog: &Backlog) -> u64 {
        self.cursor.lag_frames(backlog)
    }

    /// The cursor.
    #[must_use]
    pub const fn cursor(&self) -> &Cursor {
        &self.cursor
    }
}

/// Selects the frames for a player from those that its cursor reads.
///
/// Configurations are always selected: they are small, and a player that turns video on again needs
/// the present one. Pictures of a track are selected after a key frame of that track, or after a
/// picture that is keyless: no key frame is expected. Gaps are detected from the frames' positions.
///
/// A slot below [`Selection::TRACKS`] is a track. Any greater one is a bundle of several tracks in one
/// message, and its key frame counts for all of them. A player of [`Tracks::First`] gets only frames that
/// have track 0, so it waits for a key frame of that track.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    audio: bool,
    video: bool,
    tracks: Tracks,
    /// The position behind the last frame.
    next: Option<Position>,
    /// The video tracks that can be decoded, one bit each.
    open: [u64; 4],
}

impl Selection {
    /// Track ids have eight bits.
    pub const TRACKS: u32 = 256;

    /// Selects everything.
    #[must_use]
    pub const fn all() -> Self {
        Self {
            audio: true,
            video: true,
            tracks: Tracks::All,
            next: None,
            open: [0; 4],
        }
    }

    /// Turns audio on or off.
    pub const fn receive_audio(&mut self, wanted: bool) {
        self.audio = wanted;
    }

    /// Turns video on or off.
    pub const fn receive_video(&mut self, wanted: bool) {
        self.video = wanted;
    }

    /// Sets the tracks that the player wants.
    pub const fn select_tracks(&mut self, wanted: Tracks) {
        self.tracks = wanted;
    }

    /// The player joins again: pictures wait for a key frame.
    pub const fn restart(&mut self) {
        self.open = [0; 4];
    }

    /// The player has everything before `next`, so that it can decode what follows.
    pub const fn resume_at(&mut self, next: Position) {
        self.next = Some(next);
        self.open = [u64::MAX; 4];
    }

    /// Whether the player gets this frame. Must be called for every frame, in order.
    pub fn admits(&mut self, item: &Sequenced, keyless: bool) -> bool {
        if self.next != Some(item.at) {
            self.restart();
        }
        self.next = Some(Position {
            seq: item.at.seq + 1,
            ..item.at
        });
        let frame = &item.frame;
        match frame.class {
            _ if !self.tracks.has(frame) => false,
            Class::Clear | Class::Cut => false,
            Class::Config => true,
            Class::Data => true,
            Class::Audio => self.audio,
            Class::Key if self.video => {
                self.open(frame.slot);
                true
            }
            Class::Delta if self.video => {
                if keyless {
                    self.open(frame.slot);
                }
                self.is_open(frame.slot)
            }
            Class::Key | Class::Delta => {
                // The next picture cannot refer to one that was left out.
                if frame.kind == Kind::Video {
                    self.close(frame.slot);
                }
                false
            }
        }
    }

    fn open(&mut self, slot: Slot) {
        match Self::bit(slot) {
            Some((word, bit)) => self.open[word] |= bit,
            None => self.open = [u64::MAX; 4],
        }
    }

    fn close(&mut self, slot: Slot) {
        match Self::bit(slot) {
            Some((word, bit)) => self.open[word] &= !bit,
            None => self.open = [0; 4],
        }
    }

    fn is_open(&self, slot: Slot) -> bool {
        match Self::bit(slot) {
            Some((word, bit)) => self.open[word] & bit != 0,
            None => self.open != [0; 4],
        }
    }

    fn bit(slot: Slot) -> Option<(usize, u64)> {
        (slot.0 < Self::TRACKS).then_some((slot.0 as usize / 64, 1 << (slot.0 % 64)))
    }
}

impl Default for Selection {
    fn default() -> Self {
        Self::all()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{Epoch, MediaTime};

    use super::*;

    fn backlog(payloads: &[&'static [u8]]) -> Backlog {
        let mut backlog = Backlog::default();
        for payload in payloads {
            let frame = flv::frame(Kind::Video, MediaTime(0), Bytes::from_static(payload));
            backlog.append(Epoch(1), frame.unwrap().unwrap());
        }
        backlog
    }

    fn played(backlog: &Backlog, tracks: Tracks) -> (Vec<Bytes>, View) {
        let (mut view, mut payloads) = (View::default(), Vec::new());
        view.select_tracks(tracks, backlog);
        while let Read::InForce { frame, .. } | Read::Frame(Sequenced { frame, .. }) =
            view.read(backlog)
        {
            payloads.push(view.present(frame).payload.clone());
        }
        (payloads, view)
    }

    #[test]
    fn a_late_player_of_track_0_gets_its_configuration_and_waits_for_its_key_frame() {
        let backlog = backlog(&[
            b"\x96\x00av01\x01other",
            b"\x96\x10av01\x02\0\0\x01x\0\0\0\x01c",
            // Players join here.
            b"\x96\x01av01\x01key",
            b"\xa6\x11av01\x02\0\0\x01x\0\0\0\x01d",
            b"\x96\x11av01\x02\0\0\x01x\0\0\0\x01k",
            b"\xa6\x01av01\x01delta",
            b"\xa6\x11av01\x02\0\0\x01x\0\0\0\x01e",
        ]);
        let expected = [b"\x90av01c", b"\x91av01k", b"\xa1av01e"].map(|it| &it[..]);
        assert_eq!(played(&backlog, Tracks::First).0, expected);
        assert_eq!(played(&backlog, Tracks::All).0.len(), 7);
    }

    #[test]
    fn a_player_gets_the_configuration_and_then_frames_from_the_first_open_key_frame() {
        let backlog = backlog(&[
            b"\x90av01c",
            b"\x91av01closed",
            b"\xa1av01closed",
            b"\xa1av01undecodable",
            b"\x91av01k",
            b"\xa1av01d",
        ]);
        let played = |first| {
            let (mut view, mut payloads) = (View::from_tail(), Vec::new());
            let opening = Epoch(2);
            view.set_floor(Floor { opening, first });
            while let Read::Frame(item) = view.read(&backlog) {
                payloads.push(&item.frame.payload[5..]);
            }
            (payloads.concat(), view.needs_floor())
        };
        let epoch = Epoch(1);
        assert_eq!(played(None), (b"c".to_vec(), true));
        assert_eq!(
            played(Some(Position { epoch, seq: 3 })),
            (b"ckd".to_vec(), false)
        );
    }

    #[test]
    fn all_players_of_a_stream_without_multitrack_have_equal_views() {
        let backlog = backlog(&[b"\x90av01c", b"\x91av01k"]);
        let (payloads, view) = played(&backlog, Tracks::First);
        assert_eq!(payloads.len(), 2);
        assert_eq!((payloads, view), played(&backlog, Tracks::All));
    }
}
