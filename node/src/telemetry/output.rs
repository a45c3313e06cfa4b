//! Writes log lines on a thread of its own, because standard error may be a file on a disk that hangs, or a pipe that nobody reads.
//!
//! A thread that logs waits for its line, so that a crash loses none. After one wait that takes too long, no thread waits until the
//! output has caught up. Lines that do not fit into the queue, or that the output refuses, are counted and dropped.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// How long a thread waits for its line.
const WAIT: Duration = Duration::from_millis(20);

/// Bytes of lines that wait: several thousand lines.
const QUEUE_BYTES: usize = 1 << 20;

/// Takes one line with each write.
#[derive(Debug, Default)]
pub(super) struct Output {
    state: Mutex<State>,
    queued: Condvar,
    handled: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The numbers of lines that were ever queued, and that were written or refused.
    queued: u64,
    handled: u64,
    /// Lines that were dropped since the last report.
    lost: u64,
    is_stalled: bool,
}

impl Output {
    /// Starts the thread. It calls `report` with the number of lost lines when `sink` works again.
    pub(super) fn start(
        sink: impl Write + Send + 'static,
        report: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let output = Arc::<Self>::default();
        let shared = Arc::clone(&output);
        let thread = std::thread::Builder::new().name("stderr".into());
        thread.spawn(move || shared.run(sink, report))?;
        Ok(output)
    }

    fn run(&self, mut sink: impl Write, report: impl Fn(u64)) {
        loop {
            let mut state = self.state();
            self.queued.wait_while(&mut state, |it| it.lines.is_empty());
            let line = state.lines.pop_front().unwrap_or_default();
            state.bytes -= line.len();
            drop(state);

            let is_written = sink.write_all(&line).is_ok();

            let mut state = self.state();
            state.handled += 1;
            state.lost += u64::from(!is_written);
            let has_caught_up = state.lines.is_empty();
            let lost = match is_written && has_caught_up {
                true => std::mem::take(&mut state.lost),
                false => 0,
            };
            if has_caught_up {
                // The report is a line, too, and this thread must not wait for itself.
                state.is_stalled = lost > 0;
            }
            drop(state);
            self.handled.notify_all();
            if lost > 0 {
                report(lost);
            }
        }
    }

    /// Waits until the queued lines are written, or for `timeout`.
    pub(super) fn drain(&self, timeout: Duration) {
        let is_busy = |it: &mut State| it.handled < it.queued;
        (self.handled).wait_while_for(&mut self.state(), is_busy, timeout);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.state();
        if state.bytes >= QUEUE_BYTES {
            state.lost += 1;
            return Ok(line.len());
        }
        state.bytes += line.len();
        state.lines.push_back(line.to_vec());
        state.queued += 1;
        let number = state.queued;
        self.queued.notify_one();
        let is_pending = |it: &mut State| !it.is_stalled && it.handled < number;
        let wait = self.handled.wait_while_for(&mut state, is_pending, WAIT);
        state.is_stalled |= wait.timed_out();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_pipe_that_nobody_reads_blocks_no_thread_and_lost_lines_are_counted() {
        const LINES: u64 = 3_000;
        let (mut reader, writer) = io::pipe().unwrap();
        let (report, reports) = channel();
        let output = Output::start(writer, move |lost| report.send(lost).unwrap()).unwrap();
        for _ in 0..LINES {
            (&*output).write_all(&[b'x'; 1024]).unwrap();
        }
        let kept = output.state().queued;
        assert!(kept < LINES);
        let mut read = vec![0; usize::try_from(kept).unwrap() * 1024];
        reader.read_exact(&mut read).unwrap();
        assert_eq!(reports.recv().unwrap(), LINES - kept);
    }
}
