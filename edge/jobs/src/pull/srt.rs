//! Reads MPEG-TS from an SRT listener, or from an encoder that calls the job.

use std::time::{Duration, Instant};

use futures_util::stream;
use jobs::endpoint::Endpoint;
use jobs::wire::Failure;
use model::{Frame, Kind};
use remux::{Notice, ts};
use srt::Received;

use super::Frames;
use crate::job::Job;
use crate::srt::Link;

/// How long a connection may take for its first frame. A pull waits for ever for a listener, and a caller without media
/// must not keep the encoder out.
const FIRST_FRAME: Duration = Duration::from_secs(12);

struct Source<'a> {
    link: Link<'a>,
    reader: ts::Reader,
    /// `None` once there has been video or audio.
    first_frame_by: Option<Instant>,
    last_payload: Instant,
    /// It may explain why there is no frame.
    last_notice: Option<Notice>,
    /// How the stream ends after the frames that `reader` still has.
    end: Option<Result<(), Failure>>,
}

pub(super) async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    let (link, now) = (Link::open(job, endpoint).await?, Instant::now());
    let source = Box::new(Source {
        link,
        reader: ts::Reader::default(),
        first_frame_by: Some(now + FIRST_FRAME),
        last_payload: now,
        last_notice: None,
        end: None,
    });
    Ok(Box::pin(stream::try_unfold(source, |mut it| async move {
        Ok(it.next().await?.map(|frame| (frame, it)))
    })))
}

impl Source<'_> {
    async fn next(&mut self) -> Result<Option<Frame>, Failure> {
        loop {
            if let Some(frame) = self.reader.poll_frame() {
                self.first_frame_by.take_if(|_| frame.kind != Kind::Data);
                return Ok(Some(frame));
            }
            if let Some(end) = self.end.take() {
                return end.map(|()| None);
            }
            self.read().await?;
        }
    }

    async fn read(&mut self) -> Result<(), Failure> {
        let (reader, mut has_payload) = (&mut self.reader, false);
        let mut deliver = |received: Received<'_>| match received {
            Received::Payload(payload) => {
                has_payload = true;
                reader.push(payload);
            }
            Received::Gap => reader.lose(),
        };
        let now = self.link.step(&mut deliver).await?;
        if has_payload {
            self.last_payload = now;
        }
        while let Some(notice) = self.reader.poll_notice() {
            self.link.job.note_skipped(notice);
            self.last_notice = Some(notice);
        }
        self.link.job.losses.set_damaged(self.reader.damaged());
        self.end = self.link.ended().or_else(|| self.overdue(now).map(Err));
        if let Some(end) = &self.end {
            // The last frame of a lost connection may be incomplete.
            if end.is_err() {
                self.reader.lose();
            }
            self.reader.finish();
        }
        self.link.cover(self.reader.held())
    }

    fn overdue(&self, now: Instant) -> Option<Failure> {
        let endpoint = self.link.endpoint;
        if let Some(timeout) = self.link.options.read_timeout
            && now >= self.last_payload + timeout
        {
            let why =
                format!("{endpoint} has sent nothing for the timeout in its URL, {timeout:?}");
            return Some(Failure::new("stalled", &why));
        }
        self.first_frame_by.filter(|by| now >= *by)?;
        let cause =
            (self.last_notice).map_or("is the stream live there?".into(), |it| it.to_string());
        let seconds = FIRST_FRAME.as_secs();
        let why = format!("{endpoint} has sent no media within {seconds} s: {cause}");
        Some(Failure::new("absent", &why))
    }
}
