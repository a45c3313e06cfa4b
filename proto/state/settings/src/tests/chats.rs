//! Which chat is open, and which chats are deleted.

use model::Epoch;
use recording::broadcast::Presence;

use super::{Change, Changes, Log, NOW, name};
use crate::broadcast;
use crate::chat::{self, Current};

impl Log {
    fn current(&self) -> Option<Current> {
        self.tables().get("a").row
    }

    fn set_chat(&mut self, is_on: bool) {
        let changes = Changes {
            chat: Some(is_on),
            ..Changes::default()
        };
        self.change("a", &Change::Set(changes)).unwrap();
    }

    fn erase(&mut self, live: Option<Epoch>) {
        let erase = |draft: &mut crate::Draft<'_>| {
            broadcast::note_erased(draft, &name("a").stream(), live, NOW * 1_000);
            Ok(())
        };
        self.transact(erase).unwrap();
    }

    fn is_deleted(&self, chat: Current, keep_seconds: u64, after_seconds: u64) -> bool {
        let (id, now_ms) = ((chat.broadcast, chat.tag), (NOW + after_seconds) * 1_000);
        let row = broadcast::find(self.tables(), &name("a").stream(), id);
        chat::is_deleted(
            self.tables(),
            &name("a"),
            row.as_ref(),
            keep_seconds,
            now_ms,
        )
    }
}

#[test]
fn a_chat_joins_a_running_broadcast_and_closes_when_no_encoder_can_continue_it() {
    let mut log = Log::migrated();
    log.create("a", false);
    log.see(100, Presence::OnAir);
    assert_eq!(log.current(), None);
    log.set_chat(true);
    let chat = log.current().unwrap();
    assert!(chat.broadcast == 100 && chat.closes_ms > (NOW + 60) * 1_000);
    log.see(100, Presence::Left);
    assert_eq!(log.current().unwrap().closes_ms, (NOW + 60) * 1_000);
    let ages = [(0, 1 << 30), (3_600, 3_599), (3_600, 3_601), (1, 30)];
    assert_eq!(
        ages.map(|(keep, after)| log.is_deleted(chat, keep, after)),
        [false, false, true, false]
    );
}

#[test]
fn deleting_a_whole_recording_deletes_all_chats_but_the_one_on_air() {
    let mut log = Log::migrated();
    log.create("a", false);
    log.set_chat(true);
    log.see(100, Presence::OnAir);
    let first = log.current().unwrap();
    log.erase(Some(Epoch(100)));
    assert_eq!(
        (
            log.is_deleted(first, 0, 0),
            log.current().unwrap().closes_ms
        ),
        (false, first.closes_ms)
    );
    log.see(100, Presence::Left);
    log.set_chat(false);
    log.erase(None);
    log.set_chat(true);
    assert_eq!(
        (
            log.is_deleted(first, 0, 0),
            log.current().unwrap().closes_ms
        ),
        (true, 0)
    );
    log.see(200, Presence::OnAir);
    let second = log.current().unwrap();
    assert!(second.closes_ms > 0 && !log.is_deleted(second, 0, 0) && log.is_deleted(first, 0, 0));
}
