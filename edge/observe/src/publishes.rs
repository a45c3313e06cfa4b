//! Compares the progress of this edge's publishes with the clock.

use std::collections::HashMap;

use jobs::Catalog;
use problems::{Code, Inspection, Subject, encoder, link, losses};
use relay::Priority;

use super::sessions::Sessions;

/// The watch of each publish, by the number of its session.
#[derive(Default)]
pub struct Publishes(HashMap<u64, Watch>);

#[derive(Default)]
struct Watch {
    encoder: encoder::Watch,
    link: link::Watch,
    losses: losses::Watch,
    /// Set while the publish is on standby.
    standby: Option<encoder::Standby>,
}

impl Publishes {
    /// `is_cut_off` says that the edge has lost all origins.
    pub fn inspect(
        &mut self,
        sessions: &Sessions,
        is_cut_off: bool,
        catalog: &Catalog,
        inspection: &mut Inspection,
    ) {
        let all = sessions.publishes();
        self.0
            .retain(|number, _| all.binary_search_by_key(number, |it| it.0).is_ok());
        for (number, session) in all {
            let path = || session.stream().path();
            if session.is_standing_by() {
                let before = self.0.remove(&number).and_then(|it| it.standby);
                if let Some(priority) = session.priority().filter(|it| *it != Priority::FALLBACK) {
                    let standby = &mut self.0.entry(number).or_default().standby;
                    let standby = standby.insert(before.unwrap_or_default());
                    session.with_progress(|progress, _, _| {
                        standby.inspect(progress, priority.get(), &path, inspection);
                    });
                }
            } else if is_cut_off || session.is_held() {
                // The edge does not read from the encoder then, so the encoder is not to blame for its silence.
                self.0.remove(&number);
                let (cause, stall) = (
                    "No origin takes the frames of the stream.",
                    inspection.settings.stall,
                );
                inspection
                    .find(Code::NotForwarded, Subject::stream(&path()), cause)
                    .confirm = stall;
            } else {
                let is_planned = |it: &Priority| {
                    *it == Priority::FALLBACK && catalog.starting_soon.contains_key(&path())
                };
                let unplanned = session.priority().filter(|it| !is_planned(it));
                if let Some((code, cause)) = unplanned.and_then(stand_in) {
                    inspection.find(code, Subject::stream(&path()), &cause);
                }
                let watch = self.0.entry(number).or_default();
                watch.standby = None;
                session.with_progress(|progress, mut format, losses| {
                    format.is_converted =
                        !catalog.converted.is_empty() && catalog.converted.contains(&path());
                    watch.losses.inspect(losses, progress, &path, inspection);
                    watch.encoder.inspect(progress, format, &path, inspection);
                });
                if let Some(it) = session.link() {
                    let figures = link::Figures {
                        latency_ms: it.latency_ms,
                        round_trip_ms: it.round_trip_ms,
                        dropped_packets: it.dropped_packets,
                    };
                    watch
                        .link
                        .inspect(figures, &|| Subject::stream(&path()), inspection);
                }
            }
        }
    }
}

/// The problem of a stream whose source on air has this priority.
fn stand_in(priority: Priority) -> Option<(Code, String)> {
    match priority {
        Priority::MAIN => None,
        Priority::FALLBACK => Some((
            Code::FallbackOnAir,
            "The fallback is on air, because no encoder sends.".to_owned(),
        )),
        backup => Some((
            Code::OnBackup,
            format!("The backup with priority {} is on air.", backup.get()),
        )),
    }
}
