//! Arguments of `publish`, `play` and `play2`.

use amf::Value;

use crate::command::Command;
use crate::event::{PlayStart, PlayWindow, PublishMode};

/// The third argument of `publish`. Encoders send arbitrary values here and mean live.
pub(crate) fn publish_mode(arg: Option<&Value>) -> PublishMode {
    match arg.and_then(Value::as_str) {
        Some("record") => PublishMode::Record,
        Some("append") => PublishMode::Append,
        Some("appendWithGap") => PublishMode::AppendWithGap,
        Some(_) | None => PublishMode::Live,
    }
}

/// The arguments of `play` and `play2`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct PlayArguments<'a> {
    /// The name as the client wrote it.
    pub(crate) text: &'a str,
    pub(crate) window: PlayWindow,
    pub(crate) switch: Switch,
}

/// What happens to the current play of the message stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switch {
    /// It is replaced.
    Reset,
    /// The new play is queued behind it.
    Append,
    /// `play2`: what the transition says, with its statuses.
    Transition(Transition),
    /// `play2`: it ends, without a new one.
    Stop,
}

/// `transition` of `play2` (`NetStreamPlayTransitions`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transition {
    /// It is replaced at once, and its playlist is dropped.
    Reset,
    /// The new play is queued behind it.
    Append,
    /// The same: a playlist that waits is one that nobody has begun to play.
    AppendAndWait,
    /// It is replaced at once: the client has connected again.
    Resume,
    /// It goes on until the new one has a key frame. The rest of the playlist remains.
    Swap,
    /// The same, for the same content at another bit rate.
    Switch,
}

impl Transition {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Reset => "reset",
            Self::Append => "append",
            Self::AppendAndWait => "appendAndWait",
            Self::Resume => "resume",
            Self::Swap => "swap",
            Self::Switch => "switch",
        }
    }

    fn read(name: &str) -> Option<Self> {
        let all = [
            Self::Reset,
            Self::Append,
            Self::AppendAndWait,
            Self::Resume,
            Self::Swap,
            Self::Switch,
        ];
        all.into_iter().find(|it| it.name() == name)
    }
}

impl Switch {
    pub(crate) const fn resets(self) -> bool {
        match self {
            Self::Reset | Self::Transition(Transition::Reset) => true,
            Self::Append | Self::Transition(_) | Self::Stop => false,
        }
    }

    /// Whether the new play is queued behind the current one, if that has an end.
    pub(crate) const fn appends(self) -> bool {
        matches!(
            self,
            Self::Append | Self::Transition(Transition::Append | Transition::AppendAndWait)
        )
    }

    /// Whether the current play goes on until the new one has a key frame.
    pub(crate) const fn is_smooth(self) -> bool {
        matches!(
            self,
            Self::Transition(Transition::Swap | Transition::Switch)
        )
    }
}

impl<'a> PlayArguments<'a> {
    /// `play(name, start, len, reset)`. `None` if the name is not a string.
    pub(crate) fn of_play(command: &'a Command) -> Option<Self> {
        let switch = if resets(command.arg(3)) {
            Switch::Reset
        } else {
            Switch::Append
        };
        Some(Self {
            text: command.text(0)?,
            window: window(command.number(1), command.number(2)),
            switch,
        })
    }

    /// `play2({oldStreamName, streamName, start, len, offset, transition})`. `None` if the name
    /// is missing or the transition is unknown.
    pub(crate) fn of_play2(command: &'a Command) -> Option<Self> {
        let options = command.arg(0)?;
        let switch = match options.get("transition").map(|t| t.as_str().unwrap_or("?")) {
            None => Switch::Transition(Transition::Reset),
            Some("stop") => Switch::Stop,
            Some(name) => Switch::Transition(Transition::read(name)?),
        };
        let text = options.get("streamName").and_then(Value::as_str);
        let text = if switch == Switch::Stop {
            text.unwrap_or_default()
        } else {
            text?
        };
        let number = |key| options.get(key).and_then(Value::as_f64);
        Some(Self {
            text,
            window: window(number("start"), number("len")),
            switch,
        })
    }
}

/// `start` and `len`.
///
/// RTMP 1.0 §7.2.2.1 and ActionScript use seconds, but Flash Player sends milliseconds, and so
/// do librtmp (-1000) and FFmpeg (-2000). Special values are accepted in both units, times in
/// milliseconds.
fn window(start: Option<f64>, len: Option<f64>) -> PlayWindow {
    let start = match start {
        Some(start) if start >= 0.0 && start.is_finite() => PlayStart::Recorded(start / 1000.0),
        Some(-1.0 | -1000.0) => PlayStart::Live,
        Some(_) | None => PlayStart::LiveOrRecorded,
    };
    // Negative and invalid lengths mean "to the end".
    let seconds = len
        .filter(|len| *len >= 0.0 && len.is_finite())
        .map(|len| len / 1000.0);
    PlayWindow {
        start,
        seconds,
        is_transition: false,
    }
}

/// `reset`: a boolean, or a number, where 2 and 3 act like 0 and 1 (Adobe has them for reading
/// logs). The default is true.
fn resets(arg: Option<&Value>) -> bool {
    match arg {
        Some(Value::Boolean(reset)) => *reset,
        Some(value) => value.as_f64().is_none_or(|n| n != 0.0 && n != 2.0),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn play(args: Vec<Value>) -> Command {
        Command {
            name: "play".into(),
            transaction: None,
            object: Value::Null,
            args,
        }
    }

    #[test]
    fn start_and_length_are_understood_in_the_units_of_real_players() {
        let of = |start: f64, len: f64| window(Some(start), Some(len));
        for live in [-1.0, -1000.0] {
            assert_eq!(
                of(live, -1.0),
                PlayWindow {
                    start: PlayStart::Live,
                    seconds: None,
                    is_transition: false,
                }
            );
        }
        for any in [
            -2.0,
            -2000.0,
            -5.0,
            f64::NAN,
            f64::NEG_INFINITY,
            f64::INFINITY,
        ] {
            assert_eq!(
                of(any, -any.abs()).start,
                PlayStart::LiveOrRecorded,
                "{any}"
            );
        }
        assert_eq!(of(1500.0, 2500.0).start, PlayStart::Recorded(1.5));
        assert_eq!(of(1500.0, 2500.0).seconds, Some(2.5));
        assert_eq!(of(0.0, 0.0).seconds, Some(0.0));
        assert_eq!(of(0.0, -1000.0).seconds, None);
        assert_eq!(of(0.0, f64::NAN).seconds, None);
        assert_eq!(
            window(None, None),
            PlayWindow {
                start: PlayStart::LiveOrRecorded,
                seconds: None,
                is_transition: false,
            }
        );
    }

    #[test]
    fn reset_may_be_a_boolean_or_a_number_or_missing() {
        let reset = |arg: Value| {
            let command = play(vec!["a".into(), Value::Null, Value::Null, arg]);
            PlayArguments::of_play(&command).unwrap().switch.resets()
        };
        assert!(reset(true.into()) && reset(1.0.into()) && reset(3.0.into()));
        assert!(reset(Value::Null) && reset("no".into()) && reset(f64::NAN.into()));
        assert!(!reset(false.into()) && !reset(0.0.into()) && !reset(2.0.into()));
        assert!(
            PlayArguments::of_play(&play(vec!["a".into()]))
                .unwrap()
                .switch
                .resets()
        );
    }

    #[test]
    fn play2_needs_a_name_and_a_known_transition() {
        let of = |pairs: Vec<(&str, Value)>| {
            let command = play(vec![Value::object(pairs)]);
            PlayArguments::of_play2(&command).map(|p| (p.text.to_owned(), p.switch))
        };
        let reset = Switch::Transition(Transition::Reset);
        let swap = Switch::Transition(Transition::Swap);
        assert!(reset.resets() && swap.is_smooth() && !swap.resets() && !swap.appends());
        assert_eq!(
            of(vec![("streamName", "b".into())]),
            Some(("b".into(), reset))
        );
        assert_eq!(
            of(vec![
                ("streamName", "b".into()),
                ("transition", "swap".into())
            ]),
            Some(("b".into(), swap))
        );
        assert_eq!(
            of(vec![("transition", "stop".into())]),
            Some((String::new(), Switch::Stop))
        );
        assert_eq!(of(vec![("transition", "swap".into())]), None);
        assert_eq!(
            of(vec![("streamName", "b".into()), ("transition", "x".into())]),
            None
        );
        assert_eq!(
            of(vec![("streamName", "b".into()), ("transition", 1.0.into())]),
            None
        );
        assert_eq!(PlayArguments::of_play2(&play(vec![])), None);
    }
}
