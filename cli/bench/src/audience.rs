//! The process of the players, as the measuring process drives it.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use super::peer::this_program;
use super::report::Spread;
use cli_exit::Failure;

/// Players that parse their messages.
const CLOSELY: usize = 20;

/// Who plays what.
pub(super) struct Crowd {
    pub(super) addr: SocketAddr,
    pub(super) players: u32,
    /// The number of streams, over which the players are spread evenly.
    pub(super) streams: u32,
    /// Players that start per second.
    pub(super) ramp: u32,
}

/// The process of the players.
pub(super) struct Players {
    /// Killed when this is dropped.
    _child: Child,
    input: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
    /// Slow servers need time to accept all players.
    join_timeout: Duration,
}

impl Players {
    pub(super) fn start(crowd: &Crowd) -> Result<Self, Failure> {
        Self::spawn(crowd, &[])
    }

    /// They play the recording of the stream, each from another point of its first `seconds` on.
    pub(super) fn start_recorded(crowd: &Crowd, seconds: u64) -> Result<Self, Failure> {
        Self::spawn(crowd, &["--recorded", &seconds.to_string()])
    }

    fn spawn(crowd: &Crowd, more: &[&str]) -> Result<Self, Failure> {
        let wrap = |source| Failure::here("cannot start the players", source);
        let mut child = Command::new(this_program()?)
            .args(["bench", "players", "--addr", &crowd.addr.to_string()])
            .args(["--players", &crowd.players.to_string()])
            .args(["--streams", &crowd.streams.to_string()])
            .args(["--closely", &CLOSELY.to_string()])
            .args(["--ramp", &crowd.ramp.to_string()])
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(wrap)?;
        match (child.stdin.take(), child.stdout.take()) {
            (Some(input), Some(output)) => Ok(Self {
                _child: child,
                input,
                lines: BufReader::new(output).lines(),
                join_timeout: Duration::from_secs(60 + u64::from(crowd.players / crowd.ramp) * 2),
            }),
            (None, _) | (_, None) => Err(wrap(std::io::ErrorKind::BrokenPipe.into())),
        }
    }

    pub(super) async fn tell(&mut self, line: &str) -> Result<(), Failure> {
        self.input
            .write_all(format!("{line}\n").as_bytes())
            .await
            .map_err(|source| Failure::here("the players have ended", source))
    }

    /// Waits until all players have tried to join, and returns how many have succeeded.
    pub(super) async fn joined(&mut self) -> Result<f64, Failure> {
        let answer = self.answer("joined", self.join_timeout).await?;
        let joined = answer.parse().ok().filter(|count| *count > 0.0);
        joined.ok_or_else(|| Failure::Ended("no player could join".to_owned()))
    }

    /// What they have measured.
    pub(super) async fn report(&mut self) -> Result<Report, Failure> {
        self.tell("report").await?;
        let text = self.answer("report", Duration::from_secs(10)).await?;
        Ok(Report(text))
    }

    /// The rest of the next line after `word`.
    pub(super) async fn answer(
        &mut self,
        word: &str,
        patience: Duration,
    ) -> Result<String, Failure> {
        let missing = |source| Failure::here(format!("no '{word}' from the players"), source);
        let line = timeout(patience, self.lines.next_line())
            .await
            .map_err(|_| missing(std::io::ErrorKind::TimedOut.into()))?
            .map_err(missing)?;
        line.as_deref()
            .and_then(|line| line.strip_prefix(word))
            .map(|rest| rest.trim().to_owned())
            .ok_or_else(|| missing(std::io::ErrorKind::UnexpectedEof.into()))
    }
}

/// `key=number` pairs; the last value may be a text.
pub(super) struct Report(String);

impl Report {
    pub(super) fn number(&self, key: &str) -> f64 {
        self.0
            .split_ascii_whitespace()
            .filter_map(|pair| pair.split_once('='))
            .find(|(name, _)| *name == key)
            .and_then(|(_, number)| number.parse().ok())
            .unwrap_or_default()
    }

    pub(super) fn rest(&self, key: &str) -> String {
        let text = self
            .0
            .split_once(&format!("{key}="))
            .map_or("", |(_, text)| text);
        text.to_owned()
    }

    pub(super) fn spread(&self, key: &str) -> Spread {
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "microseconds, written by ourselves"
        )]
        let micros = |name: &str| self.number(&format!("{key}_{name}")) as u64;
        Spread {
            p50: micros("p50"),
            p99: micros("p99"),
        }
    }

    /// The share of video frames that arrived. It is measured for the players that parse messages,
    /// and derived for the others from their bytes.
    pub(super) fn delivered(&self, players: f64, pictures: f64) -> f64 {
        let closely = players.min(CLOSELY as f64);
        let close_bytes = self.number("close_bytes") / closely;
        if pictures == 0.0 || close_bytes == 0.0 {
            return 0.0;
        }
        let close = self.number("close_pictures") / closely / pictures;
        close * (self.number("bytes") / players / close_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delivered_share_of_other_players_is_derived_from_their_bytes() {
        let text = "bytes=60000 close_bytes=20000 close_pictures=540 lost=2 why=end of file";
        let report = Report(text.to_owned());
        // 20 parsing players with 1000 bytes and 27 of 30 frames; 100 players with 600 each.
        let delivered = report.delivered(100.0, 30.0);
        assert!((delivered - 0.9 * 0.6).abs() < 1e-9, "{delivered}");
        assert_eq!(report.rest("why"), "end of file");
    }
}
