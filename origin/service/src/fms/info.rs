//! The answer to a call, which is the same over RTMP and HTTP: an information object.

use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use amf::Value;
use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};

/// The answer to a call.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Info {
    code: Code,
    description: String,
    data: Option<Value>,
}

/// Whether a call has succeeded, and why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    Success,
    Failed,
    /// An argument is missing or invalid.
    BadValue,
    /// The user may not do this.
    AccessDenied,
    /// There is no user with this name and password.
    Rejected,
}

impl Code {
    const fn name(self) -> &'static str {
        match self {
            Self::Success => "NetConnection.Call.Success",
            Self::Failed => "NetConnection.Call.Failed",
            Self::BadValue => "NetConnection.Call.BadValue",
            Self::AccessDenied => "NetConnection.Call.AccessDenied",
            Self::Rejected => "NetConnection.Connect.Rejected",
        }
    }
}

/// What clients without a valid password are told.
pub(crate) const REJECTED: &str = "Admin user requires valid username and password.";

impl Info {
    /// The call has succeeded, and has a result if it is not `Undefined`.
    pub(crate) fn success(data: Value) -> Self {
        Self {
            code: Code::Success,
            description: String::new(),
            data: (data != Value::Undefined).then_some(data),
        }
    }

    pub(super) fn error(code: Code, description: impl Into<String>) -> Self {
        Self {
            code,
            description: description.into(),
            data: None,
        }
    }

    /// Adds what people should know about the result.
    pub(crate) fn described(mut self, description: String) -> Self {
        self.description = description;
        self
    }

    pub(crate) fn description(&self) -> &str {
        &self.description
    }

    /// As an object with the time of the answer.
    pub(crate) fn into_value(self, now: SystemTime) -> Value {
        let level = match self.code {
            Code::Success => "status",
            Code::Failed | Code::BadValue | Code::AccessDenied | Code::Rejected => "error",
        };
        let mut pairs = vec![
            ("level", Value::from(level)),
            ("code", self.code.name().into()),
            ("timestamp", date(now)),
        ];
        if !self.description.is_empty() {
            pairs.push(("description", self.description.into()));
        }
        pairs.extend(self.data.map(|data| ("data", data)));
        Value::object(pairs)
    }

    /// As an XML document.
    pub(crate) fn into_xml(self, now: SystemTime) -> Vec<u8> {
        let mut out = Writer::new(Vec::new());
        // A vector takes everything.
        let _ = document(&mut out, &self.into_value(now));
        out.into_inner()
    }
}

/// A time as a value.
pub(super) fn date(time: SystemTime) -> Value {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Value::Date {
        millis: (since.as_secs_f64() * 1000.0).floor(),
        zone: 0,
    }
}

fn document(out: &mut Writer<Vec<u8>>, info: &Value) -> io::Result<()> {
    out.write_event(Event::Decl(BytesDecl::new("1.0", Some("utf-8"), None)))?;
    element(out, "result", info)
}

fn element(out: &mut Writer<Vec<u8>>, name: &str, value: &Value) -> io::Result<()> {
    let element = out.create_element(name);
    let children: Vec<(String, &Value)> = match value {
        Value::StrictArray(values) => numbered(values).collect(),
        Value::Object(pairs) => pairs.iter().map(named).collect(),
        Value::EcmaArray(array) => {
            let pairs = array.pairs.iter().map(named);
            pairs.chain(numbered(&array.dense)).collect()
        }
        Value::Undefined
        | Value::Null
        | Value::Boolean(_)
        | Value::Number(_)
        | Value::Integer(_)
        | Value::String(_)
        | Value::Date { .. }
        | Value::XmlDocument(_)
        | Value::Xml(_)
        | Value::TypedObject(_)
        | Value::ByteArray(_)
        | Value::Vector(_)
        | Value::Dictionary(_)
        | Value::Unsupported
        | Value::Reference(_) => {
            let text = text(value);
            element.write_text_content(BytesText::new(&text))?;
            return Ok(());
        }
    };
    element.write_inner_content(|out| {
        children
            .iter()
            .try_for_each(|(name, value)| self::element(out, name, value))
    })?;
    Ok(())
}

/// The elements of an array: an element's name cannot begin with a digit.
fn numbered(values: &[Value]) -> impl Iterator<Item = (String, &Value)> {
    values
        .iter()
        .zip(0..)
        .map(|(value, number)| (format!("_{number}"), value))
}

fn named((name, value): &(std::sync::Arc<str>, Value)) -> (String, &Value) {
    let is_number = name.starts_with(|c: char| c.is_ascii_digit());
    (
        if is_number {
            format!("_{name}")
        } else {
            name.to_string()
        },
        value,
    )
}

fn text(value: &Value) -> String {
    if let Value::Date { millis, .. } = value {
        return std::time::Duration::try_from_secs_f64(millis / 1000.0)
            .map_or_else(|_| String::new(), |since| ctime(UNIX_EPOCH + since));
    }
    if let Some(flag) = value.as_bool() {
        return flag.to_string();
    }
    if let Some(number) = value.as_f64() {
        return number.to_string();
    }
    // XML has no form for most control characters.
    let text = value.as_str().unwrap_or_default().chars();
    text.map(|c| if is_allowed(c) { c } else { ' ' }).collect()
}

/// Whether a character can be in an XML document.
const fn is_allowed(c: char) -> bool {
    !matches!(c, '\0'..='\u{8}' | '\u{b}' | '\u{c}' | '\u{e}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}')
}

/// A time as C programs print it, in UTC: `Mon Jan  2 15:04:05 2012`.
fn ctime(time: SystemTime) -> String {
    // `Mon, 02 Jan 2012 15:04:05 GMT`
    let text = httpdate::fmt_http_date(time);
    let parts: Vec<&str> = text.split([' ', ',']).filter(|it| !it.is_empty()).collect();
    let [weekday, day, month, year, time, ..] = parts[..] else {
        return text;
    };
    format!(
        "{weekday} {month} {:>2} {time} {year}",
        day.trim_start_matches('0')
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: Duration = Duration::from_secs(1_325_516_645);

    #[test]
    fn an_answer_is_an_xml_document_as_tools_expect_it() {
        let data = Value::object([
            ("apps", Value::array(["live".into(), "a<b>&\u{1}".into()])),
            ("uptime", Value::Number(86_400.0)),
            ("share", Value::Number(12.5)),
            ("0", Value::Boolean(true)),
        ]);
        let xml = Info::success(data).into_xml(UNIX_EPOCH + NOW);
        let expected = "<?xml version=\"1.0\" encoding=\"utf-8\"?><result><level>status</level>\
            <code>NetConnection.Call.Success</code><timestamp>Mon Jan  2 15:04:05 2012</timestamp>\
            <data><apps><_0>live</_0><_1>a&lt;b&gt;&amp; </_1></apps><uptime>86400</uptime>\
            <share>12.5</share><_0>true</_0></data></result>";
        assert_eq!(String::from_utf8(xml).unwrap(), expected);
    }

    #[test]
    fn an_error_has_a_description_and_no_data() {
        let error = Info::error(Code::Failed, "no");
        let value = error.into_value(UNIX_EPOCH + NOW);
        assert_eq!(value.get("level").unwrap().as_str(), Some("error"));
        assert_eq!(value.get("description").unwrap().as_str(), Some("no"));
        assert_eq!(value.get("data"), None);
    }
}
