//! Parameters of a query, and fields of a JSON body. Those that nobody takes are refused: they may be misspelt.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use model::secret::is_plain_name;
use model::{Secret, url};
use recording::sessions::Title;
use serde_json::{Map, Value};

use crate::{Error, Page};

pub(super) struct Query<'a> {
    text: &'a str,
    taken: BTreeSet<&'static str>,
}

pub(super) struct Body(Map<String, Value>);

fn expected(name: &str, what: &str) -> Error {
    Error::Invalid(format!("{name}: expected {what}"))
}

fn unknown(name: &str) -> Error {
    Error::Invalid(match is_plain_name(name) {
        true => format!("{name:?} is unknown here"),
        false => "a name is unknown here, and is not shown because it may be a secret".to_owned(),
    })
}

fn no_object(why: &serde_json::Error) -> Error {
    // The message for a value of another type quotes it, and it may be an object that was encoded twice.
    match why.is_data() {
        true => expected("the body", "a JSON object, not another JSON value"),
        false => expected("the body", &format!("a JSON object: {why}")),
    }
}

impl<'a> Query<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self {
            text,
            taken: BTreeSet::new(),
        }
    }

    pub(super) fn text(&mut self, name: &'static str) -> Result<Option<String>, Error> {
        self.taken.insert(name);
        let mut values = url::values(self.text, name);
        match (values.next(), values.next()) {
            (first, None) => Ok(first.map(url::decode_form)),
            (_, Some(_)) => Err(expected(name, "only one value")),
        }
    }

    pub(super) fn flag(&mut self, name: &'static str) -> Result<bool, Error> {
        let flag = self.text(name)?.map_or(Ok(false), |text| text.parse());
        flag.map_err(|_| expected(name, "true or false"))
    }

    pub(super) fn page(&mut self) -> Result<Page, Error> {
        self.page_of(Page::LIMIT_MAX)
    }

    pub(super) fn page_of(&mut self, most: usize) -> Result<Page, Error> {
        let limit = self
            .text("limit")?
            .map_or(Some(Page::LIMIT), |it| it.parse().ok());
        let limit = limit.filter(|limit| (1..=most).contains(limit));
        let range = || expected("limit", &format!("a number from 1 to {most}"));
        Ok(Page {
            limit: limit.ok_or_else(range)?,
            after: self.text("after")?.unwrap_or_default(),
        })
    }

    pub(super) fn finish(self) -> Result<(), Error> {
        let mut names = url::pairs(self.text).map(|(name, _)| name);
        let other = names.find(|name| !name.is_empty() && !self.taken.contains(name));
        other.map_or(Ok(()), |name| Err(unknown(name)))
    }
}

impl Body {
    /// An empty body is an empty object.
    pub(super) fn read<T>(
        bytes: &[u8],
        take: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let bytes = bytes
            .strip_prefix(b"\xef\xbb\xbf")
            .unwrap_or(bytes)
            .trim_ascii();
        let fields = match bytes {
            [] => Map::new(),
            bytes => serde_json::from_slice(bytes).map_err(|why| no_object(&why))?,
        };
        Self(fields).take_all(take)
    }

    fn take_all<T>(mut self, take: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let taken = take(&mut self)?;
        self.0
            .keys()
            .next()
            .map_or(Ok(taken), |name| Err(unknown(name)))
    }

    fn take<T>(
        &mut self,
        name: &str,
        what: &str,
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let value = self.0.remove(name);
        value
            .map(|value| read(&value).ok_or_else(|| expected(name, what)))
            .transpose()
    }

    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>, Error> {
        let text = |value: &Value| value.as_str().and_then(crate::some).map(str::to_owned);
        self.take(name, "a text that is not empty", text)
    }

    pub(super) fn secret(&mut self, name: &str) -> Result<Option<Secret>, Error> {
        Ok(self.text(name)?.map(Secret::new))
    }

    /// A list of texts, which is empty if it is absent.
    pub(super) fn list(&mut self, name: &str) -> Result<Vec<String>, Error> {
        let text = |value: &Value| value.as_str().and_then(crate::some).map(str::to_owned);
        let texts = |value: &Value| value.as_array()?.iter().map(text).collect();
        let list = self.take(name, "a list of texts that are not empty", texts)?;
        Ok(list.unwrap_or_default())
    }

    /// A list of objects. A field that is no list stays in the body, because it may have another form.
    pub(super) fn objects<T>(
        &mut self,
        name: &str,
        take: fn(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let Some(Value::Array(items)) = self.0.get(name).cloned() else {
            return Ok(Vec::new());
        };
        self.0.remove(name);
        let object = |item: &Value| {
            let fields = item
                .as_object()
                .ok_or_else(|| expected(name, "a list of objects"))?;
            Self(fields.clone()).take_all(take)
        };
        items.iter().map(object).collect()
    }

    pub(super) fn bitrate(&mut self, name: &str) -> Result<Option<u64>, Error> {
        self.take(name, "bits per second, such as 800000 or \"3M\"", |value| {
            let written = value.as_str().and_then(jobs::ladder::bits_per_second);
            written.or(value.as_u64())
        })
    }

    /// An object whose values are texts.
    pub(super) fn texts(&mut self, name: &str) -> Result<BTreeMap<String, String>, Error> {
        let texts = self.0.remove(name).map(serde_json::from_value);
        texts
            .and_then(Result::ok)
            .ok_or_else(|| expected(name, "an object whose values are texts"))
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<bool, Error> {
        let what = "true or false";
        self.take(name, what, Value::as_bool)?
            .ok_or_else(|| expected(name, what))
    }

    /// A flag that is false if it is absent.
    pub(super) fn option(&mut self, name: &str) -> Result<bool, Error> {
        Ok(self.given_flag(name)? == Some(true))
    }

    pub(super) fn given_flag(&mut self, name: &str) -> Result<Option<bool>, Error> {
        self.take(name, "true or false", Value::as_bool)
    }

    /// `null` is the empty title.
    pub(super) fn title(&mut self, name: &str) -> Result<Option<Title>, Error> {
        let text = |value: &Value| {
            let text = value.as_str().or(value.is_null().then_some(""));
            text.map(str::parse::<Title>)
        };
        let title = self.take(name, "a text, or null", text)?.transpose();
        title.map_err(|why| Error::Invalid(format!("{name}: {why}")))
    }

    /// A text of several lines and at most `most` characters. `null` is the empty text.
    pub(super) fn lines(&mut self, name: &str, most: usize) -> Result<Option<String>, Error> {
        let what = format!("a text of at most {most} characters, without control characters");
        self.take(name, &what, |value| {
            let text = value.as_str().or(value.is_null().then_some(""))?;
            let text = text.trim().replace("\r\n", "\n");
            let is_plain = !text.contains(|it: char| it.is_control() && !"\n\t".contains(it));
            (is_plain && text.chars().count() <= most).then_some(text)
        })
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn or_default(&mut self, name: &str, value: impl Into<Value>) {
        self.0.entry(name).or_insert(value.into());
    }

    /// Takes a field if it is `null`, and returns whether it was.
    pub(super) fn take_null(&mut self, name: &str) -> bool {
        self.0.get(name).is_some_and(Value::is_null) && self.0.remove(name).is_some()
    }

    pub(super) fn number(
        &mut self,
        name: &str,
        range: RangeInclusive<u64>,
    ) -> Result<Option<u64>, Error> {
        let what = format!("a whole number from {} to {}", range.start(), range.end());
        self.take(name, &what, |value| {
            value.as_u64().filter(|it| range.contains(it))
        })
    }

    /// At least one of the known words, each once.
    pub(super) fn words(
        &mut self,
        name: &str,
        known: &[&'static str],
    ) -> Result<Option<Vec<&'static str>>, Error> {
        self.take(name, &format!("a list of {}", known.join(", ")), |value| {
            let given = value.as_array().filter(|given| !given.is_empty())?;
            let is_known = |word: &Value| known.iter().any(|it| word == it);
            let words = known
                .iter()
                .filter(|word| given.iter().any(|it| it == *word));
            given.iter().all(is_known).then(|| words.copied().collect())
        })
    }
}
