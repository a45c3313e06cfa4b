//! The state machine of a channel's show. The channel's row has the state, and [`stage`](crate::stage) makes the inputs.

use recording::broadcast::Presence;

use crate::Refusal;

/// What a channel does now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The next encoder goes on air.
    #[default]
    OffAir,
    /// Only previews get an encoder.
    Rehearsal,
    /// The poster is on air, and encoders wait for the operator.
    Holding,
    /// The poster is on air until an encoder sends.
    StartingSoon,
    /// An encoder is on air.
    Live,
    /// The broadcast waits for its encoder, with or without a fallback.
    Paused,
    /// An operator has ended the broadcast of an encoder that may reconnect. Encoders wait for the operator.
    Ended,
}

/// What an operator or an encoder does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// *Rehearse*
    Rehearse,
    /// *Go live*
    GoLive,
    /// *Starting soon*
    StartSoon,
    /// *Take off air*, which ends the poster.
    TakeOffAir,
    /// *End broadcast*
    End,
    /// *Start by hand* was turned on or off.
    ChangeStart,
    /// An encoder is on air.
    EncoderSends,
    /// The encoder has stopped, or is lost.
    EncoderLeaves,
    /// No encoder has been connected for `record.session_gap`.
    TimeOut,
}

/// What a transition depends on besides the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Situation {
    /// The channel has *Start by hand*.
    pub is_manual: bool,
    /// The encoder of the open broadcast. `None` without such a broadcast.
    pub encoder: Option<Presence>,
}

impl State {
    /// Whether the edges keep a new encoder off the air.
    #[must_use]
    pub const fn holds_encoders(self) -> bool {
        matches!(self, Self::Holding | Self::Ended)
    }

    /// Whether the poster is on air.
    #[must_use]
    pub const fn shows_poster(self) -> bool {
        matches!(self, Self::Holding | Self::StartingSoon)
    }

    /// The state after an input.
    ///
    /// # Errors
    /// The input would put the poster on air beside an encoder.
    pub fn after(self, input: Input, situation: Situation) -> Result<Self, Refusal> {
        use Input::{
            ChangeStart, EncoderLeaves, EncoderSends, End, GoLive, Rehearse, StartSoon, TakeOffAir,
            TimeOut,
        };
        use State::{Ended, Holding, Live, OffAir, Paused, Rehearsal, StartingSoon};

        let Situation { is_manual, encoder } = situation;
        let (is_sending, has_left) = (
            encoder == Some(Presence::OnAir),
            matches!(encoder, None | Some(Presence::Left)),
        );
        let idle = if is_manual { Rehearsal } else { OffAir };
        let closed = if is_manual { Rehearsal } else { Ended };
        #[rustfmt::skip]
        #[expect(clippy::match_same_arms, reason = "the table has one line for each rule")]
        let next = match (self, input) {
            (_,                               Rehearse)                    => Rehearsal,

            (Rehearsal | Ended,               GoLive) if is_sending        => Live,
            (Ended,                           GoLive) if encoder.is_some() => Paused,
            (Rehearsal | Ended,               GoLive)                      => OffAir,
            (Holding,                         GoLive)                      => StartingSoon,

            (_,                               StartSoon) if is_sending     => return Err(on_air()),
            (Holding | Ended,                 StartSoon)                   => Holding,
            (_,                               StartSoon) if is_manual      => Holding,
            (_,                               StartSoon)                   => StartingSoon,

            (Holding,                         TakeOffAir | End)            => closed,
            (StartingSoon,                    TakeOffAir) if !is_manual && encoder.is_some() => Paused,
            (StartingSoon,                    TakeOffAir)                  => idle,

            (Rehearsal | Ended,               End)                         => self,
            (_,                               End) if has_left             => idle,
            (_,                               End)                         => closed,

            (StartingSoon,                    ChangeStart) if is_manual    => Holding,
            (OffAir | Paused | Ended,         ChangeStart) if is_manual && has_left => Rehearsal,
            (Rehearsal,                       ChangeStart) if has_left     => idle,

            (OffAir | StartingSoon | Paused,  EncoderSends)                => Live,
            (Live,                            EncoderLeaves)               => Paused,
            (OffAir | Live | Paused | Ended,  TimeOut)                     => idle,

            (_, GoLive | TakeOffAir | ChangeStart | EncoderSends | EncoderLeaves | TimeOut) => self,
        };
        Ok(next)
    }
}

fn on_air() -> Refusal {
    let why = "an encoder is on air, and the poster would not replace it: stop the encoder first";
    Refusal::Refused(why.to_owned())
}
