//! Decides whether a writer may do something, and which operations that takes.

use std::collections::BTreeMap;
use std::time::Duration;

use access::Rates;
use access::gate::Now;
use ledger::room::Action;

use crate::command::one_line;
use crate::content::{Block, Line, Poll, REMOVED, SLOW, put, remove, slot};
use crate::limits::{
    ADDRESS_BAN, ADDRESS_LINE_RATE, ADDRESS_VOTE_RATE, BLOCKS_MAX, COUNTED_MAX, LINE_RATE, MUTE,
    NAME_MAX, OPTION_MAX, OPTIONS_MAX, POLLS_MAX, SLOW_MAX, TEXT_MAX, UNSAVED_BYTES_MAX,
    UNSAVED_LINES_MAX, WRITER_RATE,
};
use crate::{Command, Part, Refusal, Room, Writer};

/// Bytes of one entry in the tables of [`Pacing`], with its share of the rates.
const COUNTED_BYTES: usize = 256;

type Plan = Vec<(Part, Action)>;

/// What an edge remembers to slow writers down.
#[derive(Debug)]
pub(crate) struct Pacing {
    writers: Rates<u64, Duration>,
    lines_by_address: Rates<u64, Duration>,
    votes_by_address: Rates<u64, Duration>,
    lines: Rates<(), Duration>,
    /// The wall time of each writer's last line, at any edge.
    last_lines: BTreeMap<String, u64>,
    /// The time in the last ID that this edge has made.
    last_id_ms: u64,
    /// The commands that the rates have counted.
    counted: usize,
}

impl Default for Pacing {
    fn default() -> Self {
        let rates = |rate, burst| Rates::with_burst(rate, Duration::from_secs(burst), COUNTED_MAX);
        Self {
            writers: rates(WRITER_RATE, 5),
            lines_by_address: rates(ADDRESS_LINE_RATE, 10),
            votes_by_address: rates(ADDRESS_VOTE_RATE, 60),
            lines: Rates::with_burst(LINE_RATE, Duration::from_secs(2), 1),
            last_lines: BTreeMap::new(),
            last_id_ms: 0,
            counted: 0,
        }
    }
}

impl Pacing {
    pub(crate) fn note_line(&mut self, line: &Line) {
        if self.last_lines.len() >= COUNTED_MAX {
            let mut times = Vec::from_iter(self.last_lines.values().copied());
            let median = *times.select_nth_unstable(COUNTED_MAX / 2).1;
            self.last_lines.retain(|_, it| *it > median);
        }
        let last = self.last_lines.entry(line.writer.clone()).or_default();
        *last = line.at_ms.max(*last);
    }

    pub(crate) fn bytes(&self) -> usize {
        COUNTED_BYTES * self.counted.max(self.last_lines.len()).min(COUNTED_MAX)
    }

    /// An ID that sorts after `newest`, so that an answer follows its question although the edges' clocks differ.
    fn next_id(&mut self, newest: Option<&String>, writer: &Writer, now_ms: u64) -> String {
        let newest = newest.and_then(|it| it.split('-').next()?.parse::<u64>().ok());
        let latest = newest.unwrap_or(0).max(self.last_id_ms);
        self.last_id_ms = now_ms.max(latest.saturating_add(1));
        format!("{:015}-{:08x}", self.last_id_ms, writer.alias >> 32)
    }
}

impl Room {
    /// The operations that carry out a command, in order. With `invited_only`, writers need a link or a token.
    ///
    /// # Errors
    /// The command is invalid, or the writer may not give it now.
    pub fn decide(
        &mut self,
        writer: &Writer,
        command: &Command,
        invited_only: bool,
        now: Now,
    ) -> Result<Plan, Refusal> {
        let now_ms = milliseconds(now.unix);
        match command {
            Command::Hello => Ok(Vec::new()),
            Command::Say { name, text } => {
                self.check_may_write(writer, invited_only, now_ms)?;
                self.say(writer, name, text, now)
            }
            Command::Vote { poll, option } => {
                // A mute is about words, so a muted writer keeps the vote.
                match self.check_may_write(writer, invited_only, now_ms) {
                    Ok(()) | Err(Refusal::Muted(_)) => self.vote(writer, poll, *option, now.uptime),
                    Err(refusal) => Err(refusal),
                }
            }
            _ if !writer.standing.is_moderator => Err(Refusal::NotModerator),
            Command::Remove(id) => {
                let mut plan = self.remove_lines(|known, _| known == id);
                plan.extend(
                    is_line_id(id).then(|| (Part::Lines, put(&format!("{REMOVED}:{id}"), &true))),
                );
                Ok(plan)
            }
            Command::Mute(id) => self.block(id, Some(now_ms + milliseconds(MUTE)), now_ms),
            Command::Ban(id) => self.block(id, None, now_ms),
            Command::Unblock(id) => {
                let blocks = self.blocks.iter();
                let meant =
                    blocks.filter(|(writer, block)| block.alias.as_ref().unwrap_or(writer) == id);
                Ok(Vec::from_iter(meant.map(|(writer, _)| {
                    (Part::Rules, remove(&format!("block:{writer}")))
                })))
            }
            Command::Slow(seconds) if *seconds > SLOW_MAX.as_secs() => Err(Refusal::Invalid(
                format!("seconds: expected 0 to {}", SLOW_MAX.as_secs()),
            )),
            Command::Slow(seconds) => Ok(vec![(Part::Rules, put(SLOW, seconds))]),
            Command::StartPoll { question, options } => {
                self.start_poll(writer, question, options, now_ms)
            }
            Command::EndPoll => Ok(self.end_polls()),
            Command::HidePoll => Ok(self.hide_poll()),
        }
    }

    pub(crate) fn check_may_write(
        &self,
        writer: &Writer,
        invited_only: bool,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        if writer.standing.is_moderator {
            return Ok(());
        }
        if invited_only && !writer.standing.is_invited {
            return Err(Refusal::NotInvited);
        }
        let is_address_banned = writer.address_hash().is_some_and(|own| {
            let mut banned = self.blocks.values().filter_map(|it| it.address.as_ref());
            banned.any(|(address, until_ms)| *address == own && now_ms < *until_ms)
        });
        let block = self.blocks.get(&writer.stored_id());
        match block
            .filter(|it| it.is_in_force(now_ms))
            .map(|it| it.until_ms)
        {
            Some(None) => Err(Refusal::Banned),
            _ if is_address_banned => Err(Refusal::Banned),
            Some(Some(until_ms)) => Err(Refusal::Muted((until_ms - now_ms).div_ceil(1_000))),
            None => Ok(()),
        }
    }

    fn say(&mut self, writer: &Writer, name: &str, text: &str, now: Now) -> Result<Plan, Refusal> {
        let line = Line {
            at_ms: milliseconds(now.unix),
            writer: writer.stored_id(),
            alias: Some(writer.public_id()),
            name: match writer.verified_name() {
                Some(name) => name,
                None => one_line("name", name, NAME_MAX)?,
            },
            text: one_line("text", text, TEXT_MAX)?,
            member: writer.standing.member.clone(),
            is_moderator: writer.standing.is_moderator,
            address: writer.address_hash(),
        };
        if self.lines.len() + self.removals.len() >= UNSAVED_LINES_MAX
            || self.line_bytes >= UNSAVED_BYTES_MAX
        {
            let why = "the chat is full, or the server cannot save its older lines now";
            return Err(Refusal::Full(why.to_owned()));
        }
        if !line.is_moderator {
            self.pace_line(writer, &line, now.uptime)?;
        }
        self.pacing.note_line(&line);
        let id = (self.pacing).next_id(self.lines.keys().next_back(), writer, line.at_ms);
        Ok(vec![(Part::Lines, put(&id, &line))])
    }

    fn pace_line(&mut self, writer: &Writer, line: &Line, uptime: Duration) -> Result<(), Refusal> {
        let pacing = &mut self.pacing;
        let last_ms = pacing.last_lines.get(&line.writer);
        // A line from the future is that of an edge whose clock is ahead.
        let pause_ms = last_ms.map_or(u64::MAX, |it| line.at_ms.abs_diff(*it));
        let wait_ms = (self.slow_seconds.saturating_mul(1_000)).saturating_sub(pause_ms);
        if wait_ms > 0 {
            return Err(Refusal::TooFast(wait_ms.div_ceil(1_000)));
        }
        // The address comes first, so that one flood fills neither the table of writers nor the chat's own rate.
        let is_allowed = (line.address.is_none()
            || pacing.lines_by_address.take(writer.address, uptime))
            && pacing.writers.take(writer.id, uptime)
            && pacing.lines.take((), uptime);
        pacing.counted += usize::from(is_allowed);
        is_allowed.ok_or(Refusal::TooFast(1))
    }

    fn vote(
        &mut self,
        writer: &Writer,
        id: &str,
        option: usize,
        uptime: Duration,
    ) -> Result<Plan, Refusal> {
        let poll = self.polls.get(id).filter(|_| self.open_polls.contains(id));
        let options = poll.ok_or(Refusal::PollClosed)?.options.len();
        if option >= options {
            return Err(Refusal::Invalid(format!(
                "option: expected a number below {options}"
            )));
        }
        let pacing = &mut self.pacing;
        let is_allowed = (writer.standing.is_invited
            || pacing.votes_by_address.take(writer.address, uptime))
            && pacing.writers.take(writer.id, uptime);
        if !is_allowed {
            return Err(Refusal::TooFast(1));
        }
        pacing.counted += 1;
        let vote = Action::Vote {
            poll: slot(&format!("open:{id}")),
            slot: slot(&format!("count:{id}:{option}")),
            voter: writer.id,
        };
        Ok(vec![(Part::Polls, vote)])
    }

    fn remove_lines(&self, is_meant: impl Fn(&str, &Line) -> bool) -> Plan {
        let meant = self.lines().filter(|(id, line)| is_meant(id, line));
        Vec::from_iter(meant.map(|(id, _)| (Part::Lines, remove(id))))
    }

    /// Mutes the writer of a line until a time, or bans that writer.
    fn block(&self, id: &str, until_ms: Option<u64>, now_ms: u64) -> Result<Plan, Refusal> {
        let invalid = |why: &str| Refusal::Invalid(why.to_owned());
        let (line, _) =
            (self.lines.get(id)).ok_or_else(|| invalid("the chat no longer has this line"))?;
        if line.is_moderator {
            return Err(invalid(
                "a moderator cannot be blocked: revoke the moderator's link",
            ));
        }
        let ended = (self.blocks.iter()).filter(|(_, it)| !it.is_in_force(now_ms));
        let mut plan =
            Vec::from_iter(ended.map(|(id, _)| (Part::Rules, remove(&format!("block:{id}")))));
        if self.blocks.len() - plan.len() >= BLOCKS_MAX {
            let why = format!("{BLOCKS_MAX} writers are muted or banned already: unblock some");
            return Err(Refusal::Full(why));
        }
        let is_ban = until_ms.is_none();
        let address = line.address.clone().filter(|_| is_ban);
        let block = Block {
            name: line.name.clone(),
            alias: line.alias.clone(),
            until_ms,
            address: address.map(|it| (it, now_ms + milliseconds(ADDRESS_BAN))),
        };
        plan.push((Part::Rules, put(&format!("block:{}", line.writer), &block)));
        plan.extend(
            self.remove_lines(|known, it| known == id || is_ban && it.writer == line.writer),
        );
        let removal = match self.lines.keys().next_back().filter(|_| is_ban) {
            Some(newest) => format!("{REMOVED}:{newest}:{}", line.writer),
            None => format!("{REMOVED}:{id}"),
        };
        plan.push((Part::Lines, put(&removal, &true)));
        Ok(plan)
    }

    fn start_poll(
        &mut self,
        writer: &Writer,
        question: &str,
        options: &[String],
        now_ms: u64,
    ) -> Result<Plan, Refusal> {
        let distinct = std::collections::BTreeSet::from_iter(options.iter().map(|it| it.trim()));
        if !(2..=OPTIONS_MAX).contains(&options.len()) || distinct.len() < options.len() {
            return Err(Refusal::Invalid(format!(
                "a poll needs 2 to {OPTIONS_MAX} different answers"
            )));
        }
        if self.polls.len() >= POLLS_MAX {
            return Err(Refusal::Full(format!(
                "a broadcast has at most {POLLS_MAX} polls"
            )));
        }
        let options = options.iter().map(|it| one_line("options", it, OPTION_MAX));
        let poll = Poll {
            question: one_line("question", question, TEXT_MAX)?,
            options: options.collect::<Result<_, _>>()?,
            is_hidden: false,
        };
        let id = (self.pacing).next_id(self.polls.keys().next_back(), writer, now_ms);
        let mut plan = self.end_polls();
        // The operations may be in different entries, and readers must not see the new poll as ended.
        plan.push((Part::Polls, put(&format!("open:{id}"), &true)));
        plan.push((Part::Polls, put(&format!("poll:{id}"), &poll)));
        Ok(plan)
    }

    /// Two polls are open only if two moderators have started one each at the same time.
    fn end_polls(&self) -> Plan {
        let end = |id| (Part::Polls, Action::EndPoll(slot(&format!("open:{id}"))));
        Vec::from_iter(self.open_polls.iter().map(end))
    }

    fn hide_poll(&self) -> Plan {
        let mut plan = self.end_polls();
        if let Some((id, poll)) = self.polls.last_key_value() {
            let hidden = Poll {
                is_hidden: true,
                ..poll.clone()
            };
            plan.push((Part::Polls, put(&format!("poll:{id}"), &hidden)));
        }
        plan
    }
}

/// Whether a text has the form of [`Pacing::next_id`].
fn is_line_id(text: &str) -> bool {
    text.len() == 24
        && text
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

pub(crate) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX / 2)
}
