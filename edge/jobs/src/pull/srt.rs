//! Reads MPEG-TS from an SRT listener, or from an encoder that calls the job.

use std::time::Instant;

use futures_util::stream;
use jobs::endpoint::Endpoint;
use jobs::pull::SrtDeadlines;
use jobs::wire::Failure;
use model::Frame;
use remux::ts;
use srt::Received;

use super::Frames;
use crate::job::Job;
use crate::srt::Link;

struct Source<'a> {
    link: Link<'a>,
    reader: ts::Reader,
    deadlines: SrtDeadlines,
    /// How the stream ends after the frames that `reader` still has.
    end: Option<Result<(), Failure>>,
}

pub(super) async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    let (link, now) = (Link::open(job, endpoint).await?, Instant::now());
    let source = Box::new(Source {
        deadlines: SrtDeadlines::new(link.options.read_timeout, now),
        link,
        reader: ts::Reader::default(),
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
                self.deadlines.handle_frame(frame.kind);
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
            self.deadlines.handle_payload(now);
        }
        while let Some(notice) = self.reader.poll_notice() {
            self.link.job.note_skipped(notice);
            self.deadlines.handle_notice(notice);
        }
        self.link.job.losses.set_damaged(self.reader.damaged());
        let overdue = || self.deadlines.overdue(self.link.endpoint, now).map(Err);
        self.end = self.link.ended().or_else(overdue);
        if let Some(end) = &self.end {
            // The last frame of a lost connection may be incomplete.
            if end.is_err() {
                self.reader.lose();
            }
            self.reader.finish();
        }
        self.link.cover(self.reader.held())
    }
}
