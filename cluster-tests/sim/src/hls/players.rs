//! Players, and the rules about what they download.

use std::collections::BTreeMap;
use std::time::Duration;

use segment::{Packager, Request, Response};

use super::{Counts, HlsSimulation, Outcome};

const PLAYLISTS: [Request<'_>; 2] = [Request::Playlist, Request::LowLatency(None)];

/// The newest files of a playlist are downloaded again each time: an edge might change them.
const REPEATED: usize = 3;

/// The longest time between two segment boundaries without faults.
const BOUNDARIES_APART: Duration = Duration::from_millis(2_500);

/// The content of each name, and the edge that served it first.
#[derive(Default)]
pub(super) struct Downloads(BTreeMap<String, (Vec<u8>, usize)>);

impl Downloads {
    fn add(&mut self, edge: usize, name: &str, content: Vec<u8>) -> Outcome {
        match self.0.get(name) {
            Some((known, first)) if *known != content => Err(format!(
                "{name} has two contents: {} bytes at e{first}, then {} bytes at e{edge}",
                known.len(),
                content.len()
            )),
            Some(_) => Ok(()),
            None => {
                self.0.insert(name.to_owned(), (content, edge));
                Ok(())
            }
        }
    }

    pub(super) fn counts(&self) -> Counts {
        let contents = self.0.values().map(|(content, _)| content);
        let fingerprint = contents.flatten().fold(0_u64, |hash, byte| {
            (hash.rotate_left(5) ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        });
        let files = self.0.len() as u64;
        Counts { files, fingerprint }
    }
}

impl HlsSimulation {
    /// About once a second a player reloads a playlist of an edge, and downloads its files.
    pub(super) fn play(&mut self, edge: usize) -> Outcome {
        let request = match self.dice.below(30) {
            0 => Request::Playlist,
            1 | 2 => Request::LowLatency(None),
            _ => return Ok(()),
        };
        self.check_listings(edge)?;
        let mut served = std::mem::take(&mut self.edges[edge].served);
        let packager = self.edges[edge].packager();
        let list = playlist(&packager, request).unwrap_or_default();
        for (age, name) in list.lines().rev().filter_map(name_in).enumerate() {
            if age >= REPEATED && served.contains(name) {
                continue;
            }
            let Some(Ok(Response::Media(data))) = packager.respond(Request::Media(name), &Vec::new)
            else {
                return Err(format!("e{edge} lists {name} and does not serve it"));
            };
            self.downloads.add(edge, name, data.concat())?;
            served.insert(name.to_owned());
        }
        drop(packager);
        self.edges[edge].served = served;
        Ok(())
    }

    /// Compares both playlists of an edge with their last versions. A request waits while there is no playlist.
    pub(super) fn check_listings(&mut self, edge: usize) -> Outcome {
        let this = &mut self.edges[edge];
        let lists = PLAYLISTS.map(|request| playlist(&this.packager(), request));
        for (listing, list) in this.listings.iter_mut().zip(lists) {
            let outcome = list.map_or(Ok(()), |list| listing.advance(&list));
            outcome.map_err(|error| format!("e{edge} {error}"))?;
        }
        Ok(())
    }

    /// All edges have the same playlists, with the newest segments.
    pub(super) fn check_recovery(&self) -> Outcome {
        let last = self.ingests.values().next_back().and_then(|it| it.last_cut);
        let Some((cut, _)) = last.filter(|(_, at)| self.now - *at <= BOUNDARIES_APART) else {
            return Err(format!("no segment has begun since {last:?}"));
        };
        let newest = format!("{}-{}.m4s", self.epoch.0, cut.number - 1);
        for request in PLAYLISTS {
            let of =
                |edge: usize| playlist(&self.edges[edge].packager(), request).unwrap_or_default();
            let first = of(0);
            if !first.lines().any(|line| line == newest) {
                return Err(format!("the playlist of e0 lacks {newest}:\n{first}"));
            }
            if let Some(edge) = (1..self.edges.len()).find(|edge| of(*edge) != first) {
                return Err(format!(
                    "e0 and e{edge} have different playlists:\n{first}\n{}",
                    of(edge)
                ));
            }
        }
        Ok(())
    }
}

fn playlist(packager: &Packager, request: Request<'_>) -> Option<String> {
    match packager.respond(request, &Vec::new)? {
        Ok(Response::Playlist(text)) => {
            Some(String::from_utf8_lossy(&text).replace(segment::QUERY, ""))
        }
        Ok(Response::Media(_)) | Err(_) => None,
    }
}

/// The file that a line of a playlist names, unless it is only announced.
fn name_in(line: &str) -> Option<&str> {
    if line.starts_with("#EXT-X-PART:") || line.starts_with("#EXT-X-MAP:") {
        return line.split('"').nth(1);
    }
    (!line.starts_with('#')).then_some(line)
}
