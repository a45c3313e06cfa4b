//! Recording segments of release 0.2.0, whose cuts have no layout.

use model::{Class, Frame, MediaTime};
use selvage_segment::mp4_file::whole;
use selvage_segment::{Cut, Cutter};

use crate::packing::publish;

#[test]
fn a_segment_of_release_0_2_0_ends_where_the_clock_of_its_publisher_has_jumped() {
    let sent = publish(&mut Cutter::default(), 1, 40, 50).into_iter();
    let mut frames: Vec<Frame> = sent.map(|(_, frame)| frame).collect();
    frames.retain(|frame| frame.class != Class::Cut);
    let cut = [Cut::default().frame(MediaTime(0))];
    let packed = |frames: &[Frame]| whole(&cut, frames, None).unwrap().media.concat();
    let before = packed(&frames[..60]);
    assert!(packed(&frames).len() > before.len());
    for frame in &mut frames[60..] {
        frame.time.0 += 3_600_000;
    }
    assert_eq!(packed(&frames), before);
}
