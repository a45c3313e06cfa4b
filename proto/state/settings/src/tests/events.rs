//! The events about broadcasts.

use recording::broadcast::Presence;

use super::stages::SETUP;
use super::{Log, NOW};
use crate::events::{self, KEPT};

impl Log {
    /// Does the leader's work at a time, and returns all numbered events as text.
    fn told(&mut self, seconds: u64, is_published: bool) -> Vec<String> {
        let now_ms = (NOW + seconds) * 1_000;
        let lead = |draft: &mut crate::Draft<'_>| {
            for broadcast in events::unfinished(draft.peek()) {
                if !is_published {
                    broadcast.review(draft, SETUP.log, now_ms);
                }
                broadcast.finish(draft, Some((3, 99)), now_ms);
            }
            events::number(draft, SETUP.log, true);
            Ok(())
        };
        self.transact(lead).unwrap();
        let line = |(_, event): (u64, events::Event)| {
            let mark = if event.what["rehearsal"] == true {
                " (rehearsal)"
            } else {
                ""
            };
            let [kind, reason] =
                ["type", "reason"].map(|field| event.what[field].as_str().unwrap());
            format!("{kind} {reason}{mark}")
        };
        events::after(self.tables(), SETUP.log, 0)
            .map(line)
            .collect()
    }
}

#[test]
fn a_show_begins_and_ends_once_across_a_rehearsal_a_reconnect_and_a_crash() {
    let mut log = Log::migrated();
    log.create("a", false);
    log.set_stage(Some(true), None);
    log.see(3, Presence::OnAir);
    log.set_stage(Some(false), None);
    for (epoch, presence) in [
        (3, Presence::OnAir),
        (3, Presence::Lost),
        (20, Presence::OnAir),
    ] {
        log.see(epoch, presence);
    }
    let mut expected = vec![
        "broadcast.began encoder (rehearsal)",
        "broadcast.ended switched (rehearsal)",
        "recording.ready switched (rehearsal)",
        "broadcast.began switched",
        "broadcast.paused lost",
        "broadcast.resumed encoder",
    ];
    assert_eq!(log.told(3_600, true), expected);
    expected.push("broadcast.paused lost");
    assert_eq!(log.told(5, false), expected);
    expected.extend(["broadcast.ended off_air", "recording.ready off_air"]);
    for _ in 0..2 {
        assert_eq!(log.told(3_600, false), expected);
    }
    assert_eq!(log.tables().keys::<events::Course>("").count(), 0);
}

#[test]
fn a_webhook_that_is_down_loses_no_end_to_a_camera_that_keeps_reconnecting() {
    let mut log = Log::migrated();
    log.create("a", false);
    let deliver = |log: &mut Log, number| {
        let note = |draft: &mut crate::Draft<'_>| {
            events::note_delivered(draft, SETUP.log, number);
            Ok(())
        };
        log.transact(note).unwrap();
    };
    deliver(&mut log, 0);
    for epoch in 10..KEPT {
        log.see(epoch, Presence::OnAir);
        log.see(epoch, Presence::Lost);
        if epoch % 15 == 0 && epoch < KEPT * 2 / 3 {
            log.told(0, true);
        }
    }
    let waiting = log.told(3_600, false);
    assert_eq!(waiting[0], "broadcast.began encoder");
    deliver(&mut log, waiting.len() as u64);
    let told = log.told(3_600, false);
    assert_eq!(told.len() as u64, KEPT);
    assert!(
        told.ends_with(&["broadcast.ended off_air", "recording.ready off_air"].map(String::from))
    );
}
