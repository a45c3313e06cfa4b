//! What live outputs must drop when an operator closes a broadcast.

use access::gate::Withdrawal;
use model::Epoch;
use recording::broadcast::{Broadcast, Edit, Presence, Visibility};

use super::{Log, NOW, name};
use crate::broadcast;

impl Log {
    fn with_broadcast(presence: Presence) -> Self {
        let mut log = Self::migrated();
        log.create("a", false);
        log.see(1, Presence::OnAir);
        log.see(1, presence);
        log
    }

    fn change_newest(&mut self, change: impl FnOnce(&mut Broadcast)) {
        let stream = name("a").stream();
        let row = broadcast::newest(self.tables(), &stream).unwrap();
        self.transact(|draft| Ok(broadcast::change(draft, &stream, &row, change)))
            .unwrap();
    }

    fn hide(&mut self) {
        let edit = Edit::to(Visibility::Hidden);
        self.change_newest(|row| row.edit(&edit, row.log, NOW * 1_000));
    }

    /// The withdrawals of a step, and the epoch that a publish before that step cannot exceed.
    fn withdrawn_by<T>(&mut self, step: impl FnOnce(&mut Self) -> T) -> (Vec<Withdrawal>, Epoch) {
        let before = self.tables().clone();
        step(self);
        let found = broadcast::withdrawals(&before, self.tables()).into_iter();
        let found = found.map(|(withdrawal, _)| withdrawal).collect();
        (found, Epoch(self.0.applied().0))
    }
}

fn stream() -> String {
    name("a").stream().to_string()
}

#[test]
fn hiding_a_past_broadcast_withdraws_its_publishes_and_its_replays() {
    let (found, present) = Log::with_broadcast(Presence::Left).withdrawn_by(Log::hide);
    let own = Withdrawal::Publishes(stream(), present);
    assert_eq!(found, [own, Withdrawal::Replays(stream(), present)]);
}

#[test]
fn a_broadcast_that_is_hidden_on_air_is_withdrawn_when_its_encoder_goes() {
    for presence in [Presence::Left, Presence::Lost] {
        let mut log = Log::with_broadcast(Presence::OnAir);
        let (found, present) = log.withdrawn_by(Log::hide);
        assert_eq!(found, [Withdrawal::Replays(stream(), present)]);
        let (found, present) = log.withdrawn_by(|log| log.see(1, presence));
        let own = Withdrawal::Publishes(stream(), present);
        assert_eq!(found, [own, Withdrawal::Replays(stream(), present)]);
    }
}

#[test]
fn the_end_of_an_open_broadcast_withdraws_nothing() {
    let mut log = Log::with_broadcast(Presence::OnAir);
    assert_eq!(log.withdrawn_by(|log| log.see(1, Presence::Left)).0, []);
}

#[test]
fn deleting_a_running_broadcast_closes_the_past_of_its_publish() {
    let mut log = Log::with_broadcast(Presence::OnAir);
    let delete = |log: &mut Log| log.change_newest(|row| row.delete(NOW * 1_000));
    let (found, present) = log.withdrawn_by(delete);
    assert_eq!(found, [Withdrawal::Replays(stream(), present)]);
    assert_eq!(log.floor().opening, present);
}

#[test]
fn deleting_the_whole_recording_on_air_withdraws_replays_but_not_the_publish() {
    let erase = |log: &mut Log| {
        log.transact(|draft| {
            broadcast::note_erased(draft, &name("a").stream(), Some(Epoch(1)), NOW * 1_000);
            Ok(())
        })
    };
    let mut log = Log::with_broadcast(Presence::OnAir);
    let (found, present) = log.withdrawn_by(erase);
    assert_eq!(found, [Withdrawal::Replays(stream(), present)]);
}
