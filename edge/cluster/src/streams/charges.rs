//! What watched streams are charged.
//!
//! All outputs of a stream share the memory of its frames, so the stream is charged once, for its largest output. The address that
//! has asked for it first pays, until viewers at another address watch it, too.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use model::StreamKey;
use node::budget::{Account, Need, Payer, Permit, Short};
use parking_lot::Mutex;

use edge_config::prices;

/// Charges grow in steps of this many bytes.
const STEP: u64 = 64 << 10;

/// For this long after its first media, a stream is given up if it cannot be paid for. Its backlog and its playlist are full by then.
/// Later it is on air, and stays.
const TRIAL: Duration = Duration::from_secs(30);

/// While all watched streams together have less than one part in so many of the memory limit, none is given up. So a flood of
/// connections does not cut off the start of a broadcast.
const ASSURED_PART: u64 = 8;

/// The charges of all watched streams. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(super) struct Charges {
    streams: Arc<Mutex<HashMap<StreamKey, Weak<Stream>>>>,
    /// The sum of [`Stream::paid`].
    media: Arc<AtomicU64>,
}

/// The charge of one output, and its share in the charge of the stream.
#[derive(Debug)]
pub struct OutputCharge {
    stream: Arc<Stream>,
    own: Permit,
}

#[derive(Debug)]
struct Stream {
    opener: Payer,
    is_shared: AtomicBool,
    /// The bytes of media that are paid for.
    paid: AtomicU64,
    /// See [`Charges::media`].
    all_media: Arc<AtomicU64>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    permit: Permit,
    first_media: Option<Instant>,
}

impl Charges {
    /// Charges a new output of a stream.
    ///
    /// # Errors
    /// The process cannot afford it.
    pub(super) fn open(&self, key: &StreamKey, account: &Account) -> Result<OutputCharge, Short> {
        let own = account.take(prices::OUTPUT, Need::New)?;
        let mut all = self.streams.lock();
        if let Some(stream) = all.get(key).and_then(Weak::upgrade) {
            let charge = OutputCharge { stream, own };
            charge.join(account);
            return Ok(charge);
        }
        let stream = Arc::new(Stream::new(
            account.take(prices::STREAM, Need::New)?,
            self.media.clone(),
        ));
        // Dead entries are removed only before the map grows, so that many new streams do not take quadratic time.
        if all.len() == all.capacity() {
            all.retain(|_, stream| stream.strong_count() > 0);
            let room = all.len();
            all.reserve(room);
        }
        all.insert(key.clone(), Arc::downgrade(&stream));
        Ok(OutputCharge { stream, own })
    }
}

impl Stream {
    fn new(permit: Permit, all_media: Arc<AtomicU64>) -> Self {
        Self {
            opener: permit.account().payer(),
            is_shared: AtomicBool::new(false),
            paid: AtomicU64::new(0),
            all_media,
            state: Mutex::new(State {
                permit,
                first_media: None,
            }),
        }
    }
}

impl OutputCharge {
    /// The charge of an output of the server's own, which is never refused.
    pub fn free() -> Self {
        let account = node::budget::Budget::unlimited().account(Payer::Operator);
        Self {
            stream: Arc::new(Stream::new(account.empty(), Arc::default())),
            own: account.empty(),
        }
    }

    /// The account of the viewer who has asked for the output first.
    pub const fn account(&self) -> &Account {
        self.own.account()
    }

    /// Another viewer uses the output.
    pub fn join(&self, account: &Account) {
        let stream = &self.stream;
        if !stream.is_shared.load(Ordering::Relaxed) && account.payer() != stream.opener {
            stream.is_shared.store(true, Ordering::Relaxed);
            stream.state.lock().permit.transfer(Payer::Viewers);
        }
    }

    /// [Prefetches](model::prefetch) the memory that [`Self::keep`] usually touches.
    pub fn prefetch(&self) {
        model::prefetch::value(&self.stream.paid);
    }

    /// Charges the media that the output keeps.
    ///
    /// # Errors
    /// The stream is new here, and the process cannot afford it. The output must end.
    pub fn keep(&self, bytes: usize) -> Result<(), Short> {
        let (stream, bytes) = (&self.stream, bytes as u64);
        if bytes <= stream.paid.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (mut state, paid) = (stream.state.lock(), bytes.next_multiple_of(STEP));
        let more = paid.saturating_sub(stream.paid.load(Ordering::Relaxed));
        let is_assured = stream.all_media.load(Ordering::Relaxed) + more
            <= state.permit.account().limit() / ASSURED_PART;
        let is_new = state.first_media.get_or_insert_with(Instant::now).elapsed() < TRIAL;
        let total = state.permit.bytes() + more;
        match is_new && !is_assured {
            true => state.permit.resize(total, Need::Running)?,
            false => state.permit.force(total),
        }
        stream.paid.fetch_add(more, Ordering::Relaxed);
        stream.all_media.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.all_media
            .fetch_sub(*self.paid.get_mut(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use model::VhostName;
    use node::budget::Budget;

    use super::*;

    const MB: usize = 1 << 20;

    #[test]
    fn a_stream_is_charged_once_and_only_a_new_one_is_given_up() {
        let (budget, charges) = (Budget::new(64 << 20), Charges::default());
        let open = |name| {
            let key = StreamKey::at_path(VhostName::default_vhost(), name).unwrap();
            let account = budget.account(Payer::viewer([192, 0, 2, 1].into()));
            charges.open(&key, &account).unwrap()
        };
        let [first, second, other] = ["live/a", "live/a", "live/b"].map(open);
        assert_eq!(
            (first.keep(16 * MB), second.keep(15 * MB)),
            (Ok(()), Ok(()))
        );
        assert_eq!(budget.figures().viewers >> 20, 16);
        assert_eq!(other.keep(12 * MB), Err(Short::Address));

        first.stream.state.lock().first_media = Instant::now().checked_sub(TRIAL);
        assert_eq!(first.keep(30 * MB), Ok(()));
        drop((first, second, other));
        assert_eq!(budget.figures().viewers, 0);

        let (broadcast, mut flood) = (open("live/a"), budget.account(Payer::Viewers).empty());
        flood.force(32 << 20);
        assert_eq!(
            (
                broadcast.keep(8 * MB).is_ok(),
                broadcast.keep(9 * MB).is_ok()
            ),
            (true, false)
        );
    }
}
