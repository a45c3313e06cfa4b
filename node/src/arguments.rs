//! Keeps secrets in the command line out of error messages, which end up in the logs of scripts and services.

use clap::error::{ContextKind, ErrorKind};
use model::secret::{REDACTED, is_plain_value};
use model::url::{self, Url};

/// A message in which the URLs of this process's command line have lost their logins, keys and queries.
#[must_use]
pub fn redact(message: &str) -> String {
    let mut urls: Vec<_> = all().filter(|it| has_secret(it)).collect();
    // One URL may be the beginning of another.
    urls.sort_by_key(|it| std::cmp::Reverse(it.len()));
    urls.iter().fold(message.to_owned(), |message, it| {
        let public = url::public(it);
        let encoded = url::encode(it);
        message.replace(it, &public).replace(&*encoded, &public)
    })
}

/// Like [`redact`], for an error of the argument parser. An unexpected argument may also be a key, or the rest of a URL that
/// the shell has split at a space.
pub(crate) fn redact_usage(error: &clap::Error) -> String {
    let message = redact(&error.to_string());
    let unexpected = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let may_be_secret = |it: &String| {
        let follows_url = all().any(|it| it.contains("://"));
        !it.starts_with("--") && (follows_url || !is_plain_value(it))
    };
    match unexpected.filter(|it| error.kind() == ErrorKind::UnknownArgument && may_be_secret(it)) {
        Some(it) => message.replace(&format!("'{it}'"), &format!("'{REDACTED}'")),
        None => message,
    }
}

/// The arguments. Of `--flag=value` it has only the value.
fn all() -> impl Iterator<Item = String> {
    std::env::args_os().skip(1).map(|argument| {
        let argument = argument.to_string_lossy();
        let value = argument
            .strip_prefix("--")
            .and_then(|it| it.split_once('='));
        value.map_or(&*argument, |(_, value)| value).to_owned()
    })
}

fn has_secret(argument: &str) -> bool {
    Url::parse(argument).is_some_and(|it| {
        let has_key_in_path = match it.scheme {
            "s3" | "http" | "https" => false,
            // The first segment is the application.
            "rtmp" | "rtmps" | "rtmfp" | "rtmfps" => it.path().contains('/'),
            _ => !it.path().is_empty(),
        };
        has_key_in_path || argument.contains(['@', '?'])
    })
}
