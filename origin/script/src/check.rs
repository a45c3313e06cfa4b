//! Finds what an application uses and Selvage lacks, without running it.

mod hosts;
mod state;

use std::collections::{HashMap, HashSet};

pub use self::hosts::MayConnect;
pub(crate) use self::hosts::hosts;
pub(crate) use self::state::state;
use crate::tokens::Tokens;

/// Something that does not work as in Flash Media Server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{file}:{line}: {message}")]
pub struct Finding {
    /// The path in the application.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// What is lacking.
    pub message: String,
}

/// Members that do nothing, and handlers that are never called. A test compares them with the manual.
pub const LACKING_MEMBERS: [&str; 29] = [
    "audioReliable",
    "audio_queue_msgs",
    "compress",
    "dataReliable",
    "denyPeerLookup",
    "docTypeDecl",
    "dropped_audio_msgs",
    "dropped_video_msgs",
    "farNonce",
    "introducePeer",
    "localCoverageFrom",
    "localCoverageTo",
    "nearNonce",
    "onFarAddressChange",
    "onGroupJoin",
    "onGroupLeave",
    "onPeerLookup",
    "onReportedAddressChange",
    "ping_rtt",
    "potentialNearAddresses",
    "receiveMode",
    "reportedAddresses",
    "rtmfpEndpointName",
    "sendPeerRedirect",
    "setVirtualPath",
    "uncompress",
    "videoReliable",
    "video_queue_msgs",
    "xmlDecl",
];

/// Members of a client that can be read, and have no effect when they are set.
pub const INERT_MEMBERS: [&str; 3] = ["audioSampleAccess", "videoSampleAccess", "virtualKey"];

const E4X: &str = "XML in scripts (E4X) is not supported";

const HDS: &str =
    "f4f: (HTTP Dynamic Streaming) is not supported, and no fragments are written: use HLS";

/// Folders often have the sources of the application's player, too. No server runs those.
fn is_for_player(tokens: &Tokens<'_>) -> bool {
    tokens.get(0) == "package" && (tokens.get(1) == "{" || tokens.is_name(1))
}

/// The text of a string literal.
fn literal(token: &str) -> Option<&str> {
    let text = token.strip_prefix(['"', '\''])?;
    Some(text.strip_suffix(['"', '\'']).unwrap_or(text))
}

/// The missing feature, if a text begins like a stream name in a format that Selvage does not support.
fn lacking_format(text: &str) -> Option<&'static str> {
    Some(match text.get(..4)?.to_ascii_lowercase().as_str() {
        "f4f:" => HDS,
        "raw:" => "the RAW format is not supported: recordings are FLV or MP4",
        "mp3:" | "id3:" => "MP3 files are not played: put the audio into an FLV or MP4 file",
        _ => return None,
    })
}

/// The findings in a script, at most one of a kind for each line.
pub(crate) fn script(file: &str, text: &str) -> Vec<Finding> {
    let tokens = Tokens::of(text);
    if is_for_player(&tokens) {
        return Vec::new();
    }
    let unordered = unordered(&tokens);
    let (mut findings, mut line, mut counted) = (Vec::new(), 1, 0);
    for index in tokens.indices() {
        let (word, is_member) = (tokens.get(index), tokens.before(index, 1) == ".");
        let is_own = tokens.before(index, 1) == "function";
        let is_set = tokens.get(index + 1) == "=" && tokens.get(index + 2) != "=";
        let message = match word {
            _ if is_member && LACKING_MEMBERS.contains(&word) => format!("{word} is not supported"),
            _ if is_member && is_set && INERT_MEMBERS.contains(&word) => {
                format!("setting {word} has no effect")
            }
            "record" if is_member && has_size_limit(&tokens, index) => {
                "the size limit of Stream.record is not supported".to_owned()
            }
            "ProxyStream" | "GroupControl" | "XMLStreams" if !is_own => {
                format!("{word} is not supported")
            }
            "liveEvent" if is_member && is_set => HDS.to_owned(),
            _ if let Some(why) = literal(word).and_then(lacking_format) => why.to_owned(),
            "XMLList" | "QName" if !is_own && !is_member => E4X.to_owned(),
            _ if is_e4x(&tokens, index) => E4X.to_owned(),
            "in" => match enumerated(&tokens, index).filter(|it| unordered.contains(it)) {
                Some(name) => format!(
                    "the numeric keys of {name} are listed in ascending order, not in the order in which they were set"
                ),
                None => continue,
            },
            _ => continue,
        };
        let start = tokens.span(index).start;
        line += text[counted..start].matches('\n').count();
        counted = start;
        findings.push(Finding {
            file: file.to_owned(),
            line,
            message,
        });
    }
    findings.dedup();
    findings
}

/// Whether `record` is called with a third argument, other than the default -1.
fn has_size_limit(tokens: &Tokens<'_>, record: usize) -> bool {
    // Bounds the search in a text whose brackets never close.
    const TOKENS_MAX: usize = 64;
    let mut commas = tokens
        .siblings(record + 2)
        .take(TOKENS_MAX)
        .filter(|it| tokens.get(*it) == ",");
    tokens.get(record + 1) == "(" && commas.nth(1).is_some_and(|it| tokens.get(it + 1) != "-")
}

/// `<tag>`, `xml..tag`, `xml.@name`, `xml.(filter)`, `xml.*` or `space::name`.
fn is_e4x(tokens: &Tokens<'_>, index: usize) -> bool {
    let (rest, before) = (tokens.rest(index), tokens.before(index, 1));
    let is_number = before.starts_with(|c: char| c.is_ascii_digit());
    match tokens.get(index) {
        "<" => tokens.expects_operand(index) && before != "<" && tokens.is_name(index + 1),
        "." if is_number || before == "." || before == "?" || rest.starts_with("...") => false,
        "." => matches!(tokens.get(index + 1), "." | "@" | "(" | "*"),
        ":" => rest.starts_with("::"),
        _ => false,
    }
}

/// The last name of what `for (… in a.b)` enumerates.
fn enumerated<'a>(tokens: &Tokens<'a>, within: usize) -> Option<&'a str> {
    let is_loop = (3..=5).any(|count| tokens.before(within, count) == "for");
    let mut path = (within + 1..).take_while(|it| tokens.is_name(*it) || tokens.get(*it) == ".");
    let last = path.find(|it| tokens.get(it + 1) == ")");
    last.filter(|_| is_loop).map(|last| tokens.get(last))
}

/// The names of objects that get numeric keys out of order: `a[30] = …; a[10] = …`, or `a = {30: …, 10: …}`.
fn unordered<'a>(tokens: &Tokens<'a>) -> HashSet<&'a str> {
    let number = |index: usize| tokens.get(index).trim_matches(['"', '\'']).parse::<u32>();
    let mut keys: HashMap<&str, Vec<u32>> = HashMap::new();
    for name in tokens.indices().filter(|it| tokens.is_name(*it)) {
        let found: Vec<u32> = match [1, 2, 3, 4, 5].map(|it| tokens.get(name + it)) {
            ["[", _, "]", "=", after] if after != "=" => number(name + 2).into_iter().collect(),
            ["=", "{", ..] => {
                let members = tokens.siblings(name + 3);
                let members = members.filter(|it| tokens.get(it + 1) == ":");
                members.filter_map(|it| number(it).ok()).collect()
            }
            _ => continue,
        };
        keys.entry(tokens.get(name)).or_default().extend(found);
    }
    keys.retain(|_, keys| {
        let mut known = HashSet::new();
        !keys.iter().filter(|key| known.insert(**key)).is_sorted()
    });
    keys.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_lacking_is_found_with_its_line() {
        for (text, expected) in [
            ("x = <a b='c'/>;", "E4X"),
            ("return doc..item;", "E4X"),
            ("id = node.@id;", "E4X"),
            ("s = ProxyStream.get('a');", "ProxyStream"),
            ("s.record('append', f(1, 2), 500);", "size limit"),
            ("application.onPeerLookup = f;", "onPeerLookup"),
            ("s = Stream.get('F4F:' + name);", "f4f:"),
            ("s.play(\"mp3:\" + name);", "MP3"),
            (
                "if (c.virtualKey == 'a') c.audioSampleAccess = '/';",
                "audio",
            ),
            ("q[30] = 1; q[10] = 2; for (var id in this.q) f();", "of q"),
            ("q = {2: 1, '1': 2}; for (id in q) f();", "of q"),
        ] {
            let found = script("main.asc", &format!("// <a> x.@y\n\n{text}"));
            let [finding] = &found[..] else {
                panic!("{text}: {found:?}");
            };
            let line = finding.to_string();
            assert!(line.starts_with("main.asc:3: ") && line.contains(expected));
        }
    }

    #[test]
    fn usual_code_has_no_findings() {
        let text =
            "if (a < b && c << d < e || i++ < n) f(1..toString(), ...g, '<a>', /<b>/, h?.(1));
            q[0] = 1; q[1] = 2; q[0] = 3; for (k in q) x = k ? y : z; function QName() {}
            s.record(f(1, 2), 5); s.record(mode, 5, -1); f(s.record, 1, 2, 3);";
        assert_eq!(script("main.asc", text), []);
        assert_eq!(script("Player.as", "package { import flash.net.*; }"), []);
    }
}
