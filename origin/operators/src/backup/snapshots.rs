//! Keeps snapshots of the state while backups read them, part by part.
//!
//! A state may have a gigabyte, and is encoded from its beginning only. So a thread encodes each snapshot, one part ahead of
//! its reader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use api::Error;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{PART_BYTES, Part};

/// Snapshots at one origin. A further one ends the oldest, whose backup may have been killed.
const SNAPSHOTS_MAX: usize = 4;

/// A snapshot keeps old rows in memory, so it ends when no part was requested for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The snapshots of this origin, the oldest first. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Snapshots(Arc<Mutex<VecDeque<Kept>>>);

struct Kept {
    id: String,
    used: Instant,
    reader: Arc<tokio::sync::Mutex<Reader>>,
}

struct Reader {
    parts: mpsc::Receiver<Part>,
    /// The part that was sent last, with its number. Its response may have been lost.
    sent: Option<(u64, Part)>,
}

impl Snapshots {
    /// Returns the ID of the snapshot.
    pub(super) fn keep(&self, state: Arc<dyn origin_raft::log::Contents>) -> Result<String, Error> {
        let (sender, parts) = mpsc::channel(1);
        let thread = std::thread::Builder::new().name("backup".into());
        let started = thread.spawn(move || encode(&*state, &sender));
        started.map_err(|why| Error::Unavailable(why.to_string()))?;
        let id = format!("{:016x}", node::random::nonzero());
        let mut all = self.all();
        if all.len() == SNAPSHOTS_MAX {
            all.pop_front();
        }
        all.push_back(Kept {
            id: id.clone(),
            used: Instant::now(),
            reader: Arc::new(Reader { parts, sent: None }.into()),
        });
        node::task::spawn(self.clone().expire(id.clone()));
        Ok(id)
    }

    /// The next part of a snapshot, or the last one again.
    pub(super) async fn part(&self, id: &str, number: u64) -> Result<Part, Error> {
        let gone = || Error::NotFound("the snapshot has expired: begin the backup again".into());
        let reader = self.all().iter_mut().find(|it| it.id == id).map(|kept| {
            kept.used = Instant::now();
            kept.reader.clone()
        });
        let mut reader = reader.ok_or_else(gone)?.lock_owned().await;
        let next = match &reader.sent {
            Some((sent, part)) if *sent == number => return Ok(part.clone()),
            Some((sent, _)) => sent + 1,
            None => 0,
        };
        if number != next {
            return Err(Error::Refused(format!("the next part is {next}")));
        }
        let part = reader.parts.recv().await;
        let part = part.ok_or_else(|| Error::NotFound("there is no such part".into()))?;
        reader.sent = Some((number, part.clone()));
        Ok(part)
    }

    async fn expire(self, id: String) {
        let used = || self.all().iter().find(|it| it.id == id).map(|it| it.used);
        while let Some(used) = used().filter(|it| it.elapsed() < IDLE_TIMEOUT) {
            tokio::time::sleep_until(used + IDLE_TIMEOUT).await;
        }
        self.all().retain(|it| it.id != id);
    }

    fn all(&self) -> MutexGuard<'_, VecDeque<Kept>> {
        self.0.lock()
    }
}

/// Ends early when the snapshot is no longer kept.
fn encode(
    state: &dyn origin_raft::log::Contents,
    parts: &mpsc::Sender<Part>,
) -> std::io::Result<()> {
    let send = |data, is_last| {
        let sent = parts.blocking_send(Part { data, is_last });
        sent.map_err(|_| std::io::ErrorKind::BrokenPipe.into())
    };
    let mut data = Vec::new();
    state.write(&mut |mut rest| {
        while let Some((full, more)) = rest.split_at_checked(PART_BYTES - data.len()) {
            data.extend_from_slice(full);
            send(std::mem::take(&mut data), false)?;
            rest = more;
        }
        data.extend_from_slice(rest);
        Ok(())
    })?;
    send(data, true)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[tokio::test]
    async fn parts_come_in_order_and_the_last_one_may_be_repeated() {
        let snapshots = Snapshots::default();
        let state = [vec![1; PART_BYTES], vec![2; PART_BYTES], vec![3]].concat();
        let id = snapshots.keep(Arc::new(Bytes::from(state))).unwrap();
        let part = async |number| {
            let part = snapshots.part(&id, number).await.ok()?;
            Some((part.data[0], part.data.len(), part.is_last))
        };
        assert_eq!(part(1).await, None);
        assert_eq!(part(0).await, Some((1, PART_BYTES, false)));
        assert_eq!(part(1).await, Some((2, PART_BYTES, false)));
        assert_eq!(part(1).await, Some((2, PART_BYTES, false)));
        assert_eq!(part(0).await, None);
        assert_eq!(part(2).await, Some((3, 1, true)));
        assert_eq!(part(3).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn snapshots_are_few_and_expire() {
        let snapshots = Snapshots::default();
        for _ in 0..=SNAPSHOTS_MAX {
            snapshots.keep(Arc::new(Bytes::new())).unwrap();
        }
        assert_eq!(snapshots.all().len(), SNAPSHOTS_MAX);
        tokio::time::sleep(2 * IDLE_TIMEOUT).await;
        assert_eq!(snapshots.all().len(), 0);
    }
}
