//! The table of a show's states, alone and against the stored rows.

use std::collections::BTreeSet;

use model::Epoch;
use proptest::prelude::*;
use recording::broadcast::{Ending, Presence};

use super::{Change, Changes, Log, NOW, name};
use crate::show::{Input, Situation, State};
use crate::{Draft, broadcast, stage};

const STATES: [State; 7] = [
    State::OffAir,
    State::Rehearsal,
    State::Holding,
    State::StartingSoon,
    State::Live,
    State::Paused,
    State::Ended,
];

const INPUTS: [Input; 9] = [
    Input::Rehearse,
    Input::GoLive,
    Input::StartSoon,
    Input::TakeOffAir,
    Input::End,
    Input::ChangeStart,
    Input::EncoderSends,
    Input::EncoderLeaves,
    Input::TimeOut,
];

fn situations() -> impl Iterator<Item = Situation> {
    let all = [
        Presence::OnAir,
        Presence::Covered,
        Presence::Lost,
        Presence::Left,
    ];
    all.into_iter()
        .map(Some)
        .chain([None])
        .flat_map(|encoder| [false, true].map(|is_manual| Situation { is_manual, encoder }))
}

/// Whether viewers get no encoder in this state.
const fn is_closed(state: State) -> bool {
    matches!(state, State::Rehearsal | State::Holding | State::Ended)
}

#[test]
fn every_pair_of_state_and_input_keeps_what_an_operator_has_closed() {
    let mut reached = BTreeSet::new();
    for (state, situation) in
        situations().flat_map(|situation| STATES.map(|state| (state, situation)))
    {
        for input in INPUTS {
            let case = format!("{state:?} {input:?} {situation:?}");
            let Ok(next) = state.after(input, situation) else {
                assert_eq!(
                    (input, situation.encoder),
                    (Input::StartSoon, Some(Presence::OnAir)),
                    "{case}"
                );
                continue;
            };
            reached.insert(format!("{next:?}"));
            let may_open = match input {
                Input::GoLive => true,
                Input::StartSoon | Input::ChangeStart => {
                    state == State::Rehearsal && !situation.is_manual
                }
                Input::TimeOut => state == State::Ended && !situation.is_manual,
                Input::Rehearse
                | Input::TakeOffAir
                | Input::End
                | Input::EncoderSends
                | Input::EncoderLeaves => false,
            };
            assert!(may_open || !is_closed(state) || is_closed(next), "{case}");
            if input == Input::End
                && situation
                    .encoder
                    .is_some_and(|encoder| encoder != Presence::Left)
            {
                assert!(is_closed(next), "{case}");
            }
            assert_eq!(next.after(input, situation), Ok(next), "{case} again");
        }
    }
    assert_eq!(reached.len(), STATES.len());
}

/// The channel `a` with at most one encoder.
struct Show {
    log: Log,
    /// The epoch of the encoder that is on air.
    encoder: Option<u64>,
}

impl Show {
    fn state(&self, seconds: u64) -> State {
        let (row, now_ms) = (self.log.row("a"), (NOW + seconds) * 1_000);
        stage::state(self.log.tables(), &name("a").stream(), &row, now_ms)
    }

    fn situation(&self) -> Situation {
        let newest = broadcast::newest(self.log.tables(), &name("a").stream());
        let open = newest.filter(|row| row.ending.is_none());
        Situation {
            is_manual: self.log.row("a").settings.manual_start,
            encoder: open.map(|row| row.presence),
        }
    }

    /// Returns false if the input is refused.
    fn take(&mut self, input: Input, is_lost: bool) -> bool {
        let set = |rehearsal, starting_soon, manual_start| {
            Change::Set(Changes {
                rehearsal,
                manual_start,
                starting_soon,
                ..Changes::default()
            })
        };
        let change = match input {
            Input::Rehearse => set(Some(true), None, None),
            Input::GoLive => set(Some(false), None, None),
            Input::StartSoon => set(None, Some(true), None),
            Input::TakeOffAir => set(None, Some(false), None),
            Input::ChangeStart => set(None, None, Some(!self.situation().is_manual)),
            Input::End | Input::EncoderSends | Input::EncoderLeaves | Input::TimeOut => {
                self.happen(input, is_lost);
                return true;
            }
        };
        let is_taken = self.log.change("a", &change).is_ok();
        if let Some(epoch) = self.encoder {
            self.log.see(epoch, Presence::OnAir);
        }
        is_taken
    }

    fn happen(&mut self, input: Input, is_lost: bool) {
        let stream = name("a").stream();
        if input == Input::End {
            let end = |draft: &mut Draft<'_>| {
                stage::note_end(draft, &stream, (Epoch(0), Epoch(0)), NOW * 1_000);
                if let Some(row) = broadcast::newest(draft.peek(), &stream) {
                    broadcast::change(draft, &stream, &row, |row| {
                        row.close(Ending::Ended, NOW * 1_000);
                    });
                }
                Ok(())
            };
            self.log.transact(end).unwrap();
        }
        if input != Input::EncoderSends {
            if let Some(epoch) = self.encoder.take() {
                self.log.see(
                    epoch,
                    if is_lost {
                        Presence::Lost
                    } else {
                        Presence::Left
                    },
                );
            }
        } else if !stage::holds_encoders(self.log.tables(), &stream) {
            let epoch = *self.encoder.get_or_insert(self.log.0.applied().0 + 1);
            self.log.see(epoch, Presence::OnAir);
        }
    }
}

proptest! {
    #[test]
    fn the_stored_rows_follow_the_table(steps in prop::collection::vec((0..INPUTS.len() - 1, any::<bool>()), 1..25)) {
        let mut show = Show { log: Log::migrated(), encoder: None };
        show.log.create("a", false);
        for (input, is_lost) in steps.into_iter().map(|(index, is_lost)| (INPUTS[index], is_lost)) {
            let (mut situation, row) = (show.situation(), show.log.row("a"));
            situation.is_manual ^= input == Input::ChangeStart;
            let before = show.state(0);
            let expected = before.after(input, situation);
            prop_assert_eq!(show.take(input, is_lost), expected.is_ok());
            match expected {
                Ok(next) => prop_assert_eq!(show.state(0), next, "{:?} {:?}", before, input),
                Err(_) => prop_assert_eq!(show.log.row("a"), row),
            }
        }
        show.take(Input::EncoderLeaves, true);
        let expected = show.state(0).after(Input::TimeOut, show.situation()).unwrap();
        let was_off_air = show.state(0) == State::OffAir;
        show.log.returns_after(3_600, false);
        // A channel that has just gone live waits for its encoder without a limit.
        prop_assert!(show.state(3_600) == expected || was_off_air && show.state(3_600) == State::OffAir);
    }
}
