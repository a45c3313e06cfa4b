//! Joins the row of a channel with its links, its stream and its problems.

use settings::Tables;
use settings::channel::{Channel, ChannelName};
use settings::link::{self, Link};

use super::{Rules, poster};
use crate::Page;
use crate::live::Live;
use crate::problems::Known;
use crate::response::{self, Card, ChannelSummary, Channels};

/// A channel at one moment.
pub struct View<'a> {
    /// The channel's name.
    pub name: &'a ChannelName,
    /// The channel's row.
    pub row: &'a Channel,
    /// The state of the channel's show.
    pub state: settings::show::State,
    /// Whether broadcasts are recorded.
    pub record: bool,
    /// See [`settings::guard::needs_key`].
    pub needs_key: bool,
}

impl View<'_> {
    /// The channel in a list.
    #[must_use]
    pub fn summary(&self, live: &Live<'_>, known: &Known) -> ChannelSummary {
        let (path, row) = (self.name.path(), self.row);
        let on_air = live.stream(&self.name.stream()).ok();
        let problems = known.problems.iter();
        let problems = problems.filter(|it| it.subject.stream.as_ref() == Some(&path));
        ChannelSummary {
            name: self.name.as_str().to_owned(),
            page: format!("/{path}"),
            created: row.created,
            settings: row.settings.clone(),
            state: self.state.into(),
            record: self.record,
            needs_key: self.needs_key,
            poster: row.poster.as_ref().map(poster::show),
            live: on_air.is_some(),
            waiting_encoders: live
                .waiting(&path)
                .filter(|_| self.state.holds_encoders())
                .count(),
            viewers: on_air.as_ref().map_or(0, |it| it.viewers),
            source: on_air.and_then(|it| it.source),
            problems: problems.collect(),
            stream: path,
        }
    }

    /// Adds the key, the links and the rules of the channel. `now` is in seconds since 1970.
    pub fn add_details(
        &self,
        shown: &mut response::Channel,
        tables: &Tables,
        rules: Rules,
        now: u64,
    ) {
        let links = link::of(tables, self.name)
            .into_iter()
            .filter(|(_, it)| !it.is_preview);
        shown.links = links.map(|(id, link)| show_link(id, link, now)).collect();
        shown.key_name = self
            .row
            .stream_key(tables, self.name, now)
            .map(|it| it.name);
        shown.picture = self.row.picture.as_ref().map(poster::show);
        shown.destinations = rules.destinations;
        shown.camera = rules.camera;
        shown.qualities = rules.qualities;
        shown.fallback = rules.fallback;
    }
}

/// The texts and the poster of a channel.
#[must_use]
pub fn card(row: &Channel) -> Card {
    let settings = row.settings.clone();
    Card {
        title: settings.title,
        description: settings.description,
        off_air_text: settings.off_air_text,
        poster: row.poster.as_ref().map(poster::show),
        low_latency: settings.low_latency,
        revision: row.revision(),
    }
}

/// A share link in a response.
#[must_use]
pub fn show_link(id: String, link: Link, now: u64) -> response::Link {
    response::Link {
        id,
        expired: link.has_expired(now),
        label: link.label,
        created: link.created,
        until: link.until,
        moderator: link.is_moderator,
    }
}

/// A page of the channels, in the order of their names.
pub fn list(
    tables: &Tables,
    page: &Page,
    show: impl Fn(&ChannelName, &Channel) -> ChannelSummary,
) -> Channels {
    let rows = Channel::all(tables).map(|(name, row)| (name.to_string(), (name, row)));
    let (channels, paging) = page.of(rows, |_, (name, row)| show(name, row));
    Channels { channels, paging }
}
