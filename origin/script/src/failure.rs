//! Why a script has failed, and where.

use rquickjs::{Ctx, Value};

use crate::limits::LINE_MAX;

/// An error in a script.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("{place}{message}", place = self.place())]
pub struct Failure {
    /// The script's file.
    pub file: String,
    /// The line, from 1; 0 if it is unknown.
    pub line: u32,
    /// What is wrong.
    pub message: String,
    /// The heap is full. What the script has left in its variables is not reliable.
    pub is_exhausted: bool,
    /// It was interrupted since it took too long.
    pub is_late: bool,
}

/// What our own files are called.
pub(crate) const OURS: &str = "selvage:";

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            ..Self::default()
        }
    }

    fn place(&self) -> String {
        match (self.file.as_str(), self.line) {
            ("", _) => String::new(),
            (file, 0) => format!("{file}: "),
            (file, line) => format!("{file}:{line}: "),
        }
    }

    /// The exception that the engine has thrown last.
    pub(crate) fn caught(ctx: &Ctx<'_>) -> Self {
        let failure = Self::of(&ctx.catch());
        Self {
            file: line(failure.file),
            message: line(failure.message),
            ..failure
        }
    }

    fn of(thrown: &Value<'_>) -> Self {
        if thrown.is_null() {
            // There was no room for an error, or the script has thrown it: the instance looks at its heap.
            return Self {
                is_exhausted: true,
                ..Self::new("out of memory (apps.memory)")
            };
        }
        let Some(object) = thrown.as_object() else {
            let text = thrown.as_string().and_then(|text| text.to_string().ok());
            return Self::new(text.unwrap_or_else(|| "a value was thrown that is no error".into()));
        };
        let text = |name| object.get::<_, String>(name).unwrap_or_default();
        let is_late = text("name") == "InternalError" && text("message") == "interrupted";
        let message = match (text("name"), text("message")) {
            _ if is_late => "it takes too long (apps.event_time)".to_owned(),
            (name, message) if name.is_empty() || name == "Error" => message,
            (name, message) if name == "SyntaxError" && is_xml(&message) => {
                format!("{name}: {message} (XML in scripts, E4X, is not supported)")
            }
            (name, message) => format!("{name}: {message}"),
        };
        let (file, line) = place(&text("stack")).unwrap_or_default();
        let is_exhausted = message.ends_with("out of memory");
        Self {
            file,
            line,
            message,
            is_exhausted,
            is_late,
        }
    }
}

/// Shortens a text for the log.
pub(crate) fn line(text: String) -> String {
    match text.len() > LINE_MAX {
        true => format!("{}\u{2026}", &text[..text.floor_char_boundary(LINE_MAX)]),
        false => text,
    }
}

/// Whether the engine complains of `<tag>`, `xml..tag` or `xml.@name`.
fn is_xml(message: &str) -> bool {
    message.ends_with("expression: '<'") || message == "expecting field name"
}

/// The first place of a stack that is not in our own files. Its lines are like `at f (main.asc:3:9)` and `at main.asc:3:9`.
fn place(stack: &str) -> Option<(String, u32)> {
    stack.lines().find_map(|line| {
        let line = line.trim().strip_prefix("at ")?;
        let inner = line.rsplit_once('(').map_or(line, |(_, inner)| inner);
        let mut parts = inner.trim_end_matches(')').rsplitn(3, ':');
        let (_column, line, file) = (parts.next()?, parts.next()?, parts.next()?);
        let is_theirs = !file.starts_with(OURS) && file != "native";
        is_theirs.then(|| Some((file.to_owned(), line.parse().ok()?)))?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_place_is_that_in_the_script() {
        let stack = "    at call (native)\n    at tell (selvage:core:61:9)\n    at <anonymous> (main.asc:12:5)\n";
        assert_eq!(place(stack), Some(("main.asc".into(), 12)));
        assert_eq!(
            place("    at lib/a b.asc:3:1"),
            Some(("lib/a b.asc".into(), 3))
        );
        assert_eq!(place(""), None);
    }
}
