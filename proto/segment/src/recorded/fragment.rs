//! Joins the parts of a segment.

use bytes::{Buf as _, Bytes};
use shiguredo_mp4::boxes::{MoofBox, TrafBox};
use shiguredo_mp4::{Decode as _, Encode as _};

use crate::part::Part;

/// Bytes before the frames of a part, behind its `moof`.
const MDAT_HEADER: usize = 8;

/// One `moof` for all parts, and their frames: sound and pictures stay close to each other.
pub(super) fn join(parts: Vec<Part>) -> Option<Vec<Bytes>> {
    let mut joined: Option<MoofBox> = None;
    // Behind the header of `mdat`.
    let mut len = 0;
    let mut media = vec![Bytes::new()];
    for part in parts {
        let mut data = part.data.into_iter();
        let mut first = data.next()?;
        let (mut moof, header) = MoofBox::decode(&first).ok()?;
        let header = header + MDAT_HEADER;
        first.advance(header);
        for run in runs(&mut moof) {
            *run = *run - i32::try_from(header).ok()? + i32::try_from(len).ok()?;
        }
        len += part.bytes - header;
        media.extend([first].into_iter().chain(data).filter(|it| !it.is_empty()));
        match &mut joined {
            None => joined = Some(moof),
            Some(joined) => moof.traf_boxes.into_iter().for_each(|it| add(joined, it)),
        }
    }
    let mut moof = joined?;
    let header = moof.encode_to_vec().ok()?.len() + MDAT_HEADER;
    for run in runs(&mut moof) {
        *run += i32::try_from(header).ok()?;
    }
    let mut header = moof.encode_to_vec().ok()?;
    header.extend(u32::try_from(len + MDAT_HEADER).ok()?.to_be_bytes());
    header.extend(b"mdat");
    media[0] = header.into();
    Some(media)
}

/// Where the frames of each run are.
fn runs(moof: &mut MoofBox) -> impl Iterator<Item = &mut i32> {
    let tracks = moof.traf_boxes.iter_mut();
    let runs = tracks.flat_map(|track| &mut track.trun_boxes);
    runs.filter_map(|run| run.data_offset.as_mut())
}

/// Adds the frames of the next part to those of their track.
fn add(joined: &mut MoofBox, next: TrafBox) {
    let mut tracks = joined.traf_boxes.iter_mut();
    let same = tracks.find(|it| it.tfhd_box.track_id == next.tfhd_box.track_id);
    let Some(track) = same else {
        joined.traf_boxes.push(next);
        return;
    };
    let begins = |track: &TrafBox| {
        let time = track.tfdt_box.as_ref();
        time.map_or(0, |time| time.base_media_decode_time)
    };
    let next_begins = begins(&next);
    let mut ends = begins(track);
    let samples = track.trun_boxes.iter_mut().flat_map(|run| &mut run.samples);
    let mut last = None;
    for sample in samples {
        ends += u64::from(sample.duration.unwrap_or_default());
        last = sample.duration.as_mut();
    }
    // Times are rounded to milliseconds, but a gap must stay.
    if let (Some(last), Some(gap)) = (last, next_begins.checked_sub(ends))
        && gap >= u64::from(*last)
    {
        *last = last.saturating_add(u32::try_from(gap).unwrap_or_default());
    }
    track.trun_boxes.extend(next.trun_boxes);
}
