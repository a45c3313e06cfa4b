//! Finds the hosts that an application connects to, and that `apps.connect` must list.

use super::{Finding, is_for_player, literal};
use crate::Destination;
use crate::tokens::Tokens;

/// Says why scripts may not connect to a destination. `None` stands for a host that is not in the source text.
pub type MayConnect<'a> = dyn Fn(Option<Destination<'_>>) -> Result<(), String> + 'a;

/// The classes that reach other hosts, by the URLs that they take.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Rtmp,
    Web,
    Socket,
}

/// A place in a script that concerns a connection.
struct Mention<'a> {
    file: &'a str,
    line: usize,
    protocol: Protocol,
    what: What,
}

enum What {
    /// A class is used.
    Use,
    /// A URL, of which only scheme, host and port are kept. The rest may have secrets.
    Url(String),
    Socket(String, u16),
    /// A URL whose host or port the script appends.
    Computed,
}

/// The findings about connections in all source files, which are given with their paths.
pub(crate) fn hosts(files: &[(&str, String)], may_connect: &MayConnect<'_>) -> Vec<Finding> {
    let all: Vec<Mention<'_>> = files
        .iter()
        .flat_map(|(file, text)| mentions(file, text))
        .collect();
    let has = |is_use: bool| {
        let found = all
            .iter()
            .filter(|it| matches!(it.what, What::Use) == is_use);
        found.fold([false; 3], |mut has, it| {
            has[it.protocol as usize] = true;
            has
        })
    };
    let (mut is_used, mut is_named) = (has(true), has(false));
    // A NetConnection also takes the HTTP URL of a Flash Remoting gateway.
    let (rtmp, web) = (Protocol::Rtmp as usize, Protocol::Web as usize);
    is_named[rtmp] |= is_named[web] && !is_used[web];
    is_used[web] |= is_used[rtmp];
    let finding = |it: &Mention<'_>| {
        let destination = match &it.what {
            _ if !is_used[it.protocol as usize] => return None,
            What::Use if is_named[it.protocol as usize] => return None,
            What::Use | What::Computed => None,
            What::Url(url) => Some(Destination::Connection(url)),
            What::Socket(host, port) => Some(Destination::Socket(host, *port)),
        };
        Some(Finding {
            file: it.file.to_owned(),
            line: it.line,
            message: may_connect(destination).err()?,
        })
    };
    let mut findings: Vec<Finding> = all.iter().filter_map(finding).collect();
    findings.dedup();
    findings
}

fn mentions<'a>(file: &'a str, text: &str) -> Vec<Mention<'a>> {
    let tokens = Tokens::of(text);
    let (mut found, mut line, mut counted) = (Vec::new(), 1, 0);
    for index in tokens.indices().filter(|_| !is_for_player(&tokens)) {
        if let Some((protocol, what)) = mention(&tokens, index) {
            let start = tokens.span(index).start;
            (line, counted) = (line + text[counted..start].matches('\n').count(), start);
            found.push(Mention {
                file,
                line,
                protocol,
                what,
            });
        }
    }
    found
}

fn mention(tokens: &Tokens<'_>, index: usize) -> Option<(Protocol, What)> {
    let before = |count| tokens.before(index, count);
    let protocol = match (before(1), tokens.get(index), tokens.get(index + 1)) {
        ("new", "NetConnection", _) => Protocol::Rtmp,
        ("new", "XMLSocket", _) => Protocol::Socket,
        ("new", "WebService", _)
        | (".", "load" | "sendAndLoad" | "createGatewayConnection", "(") => Protocol::Web,
        // `send` alone says nothing: streams and shared objects have it, too.
        (".", "send", "(") if literal(tokens.get(index + 2)).and_then(url).is_some() => {
            Protocol::Web
        }
        (_, token, _) => {
            let text = literal(token)?;
            if (before(2), before(1), tokens.get(index + 1)) == ("connect", "(", ",")
                && let (None, Ok(port)) = (url(text), tokens.get(index + 2).parse())
            {
                return Some((Protocol::Socket, What::Socket(text.to_owned(), port)));
            }
            // Scripts compare the URLs of their clients' pages, and redirect clients.
            let is_compared = before(1) == "=" && matches!(before(2), "=" | "!")
                || before(2) == "indexOf"
                || before(1) == "case"
                || before(4) == "redirectConnection";
            return url(text).filter(|_| !is_compared);
        }
    };
    Some((protocol, What::Use))
}

fn url(text: &str) -> Option<(Protocol, What)> {
    let (scheme, rest) = text.split_once(":/")?;
    let protocol = match scheme.to_ascii_lowercase().as_str() {
        "http" | "https" => Protocol::Web,
        "rtmp" | "rtmps" | "rtmpe" | "rtmpt" | "rtmpte" | "rtmfp" => Protocol::Rtmp,
        _ => return None,
    };
    // `rtmp:/app` means this cluster.
    let rest = rest.strip_prefix('/').unwrap_or("localhost");
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    Some(
        match host.is_empty() || host.ends_with([':', '.', '@', '-']) {
            true => (protocol, What::Computed),
            false => (protocol, What::Url(format!("{scheme}://{host}/app"))),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_found_if_the_application_connects() {
        let refuse = |to: Option<Destination<'_>>| match to {
            Some(Destination::Connection(url)) if url.contains("localhost") => Ok(()),
            Some(Destination::Connection(url) | Destination::Web(url)) => Err(url.to_owned()),
            Some(Destination::Socket(host, port)) => Err(format!("{host} {port}")),
            None => Err("computed".to_owned()),
        };
        for (settings, main, expected) in [
            (
                "u = 'http://a/x?key=1';",
                "v.sendAndLoad(u, v);",
                "settings.asc:1: http://a/app",
            ),
            (
                "",
                "\nv.send('https://a:8/');",
                "main.asc:2: https://a:8/app",
            ),
            (
                "",
                "new NetConnection().connect('http://a/gateway');",
                "main.asc:1: http://a/app",
            ),
            (
                "",
                "new NetConnection().connect('rtmp://' + host);",
                "main.asc:1: computed",
            ),
            (
                "",
                "new NetConnection().connect(application.config.url);",
                "main.asc:1: computed",
            ),
            (
                "u = 'rtmp:/a';",
                "new NetConnection().connect(u); x.load(y);",
                "main.asc:1: computed",
            ),
            ("", "new XMLSocket().connect('a', 80);", "main.asc:1: a 80"),
            (
                "",
                "new NetConnection().connect('rtmp://localhost/a'); if (c.pageUrl != 'http://a/') f();",
                "",
            ),
            (
                "page = 'http://a/';",
                "so.send('x'); new LoadVars().decode(q);",
                "",
            ),
        ] {
            let files = [
                ("settings.asc", settings.to_owned()),
                ("main.asc", main.to_owned()),
            ];
            let found = hosts(&files, &refuse);
            let found: Vec<String> = found.iter().map(ToString::to_string).collect();
            assert_eq!(found.join("\n"), expected, "{main}");
        }
    }
}
