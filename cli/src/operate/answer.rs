//! Responses of the admin API, both as types and as they were sent.

use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use serde_json::Value;

use cli_exit::Failure;

/// A response, or an item of its list. `--json` prints [`Self::json`], which also has the fields of a later release.
#[derive(derive_more::Deref)]
pub(crate) struct Answer<T> {
    #[deref]
    pub(crate) typed: T,
    pub(crate) json: Value,
}

/// The items of a list.
pub(crate) struct Listed<T> {
    pub(crate) items: Vec<T>,
    /// The position of the next page.
    pub(crate) next: Option<String>,
    /// The nodes that have not answered.
    pub(crate) silent: Vec<String>,
}

impl<T: DeserializeOwned> Answer<T> {
    pub(crate) fn read(json: Value) -> Result<Self, Failure> {
        let typed = api::read_json(&json).map_err(Failure::Unhealthy)?;
        Ok(Self { typed, json })
    }
}

impl<T> Answer<T> {
    /// Gives each item of a list its own JSON. `field` is the name of the list in the JSON.
    pub(crate) fn into_list<U>(
        mut self,
        field: &str,
        listed: fn(T) -> Listed<U>,
    ) -> Listed<Answer<U>> {
        let Listed {
            items,
            next,
            silent,
        } = listed(self.typed);
        let sent = self.json.get_mut(field).and_then(Value::as_array_mut);
        let pairs = items
            .into_iter()
            .zip(sent.map(std::mem::take).unwrap_or_default());
        let items = pairs.map(|(typed, json)| Answer { typed, json }).collect();
        Listed {
            items,
            next,
            silent,
        }
    }

    /// Adds a field of the command's own to the JSON.
    pub(crate) fn add(&mut self, field: &str, value: impl Into<Value>) {
        if let Some(fields) = self.json.as_object_mut() {
            fields.insert(field.to_owned(), value.into());
        }
    }
}

impl<T> Serialize for Answer<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(to)
    }
}

impl<T> Listed<T> {
    pub(crate) const fn new(items: Vec<T>, next: Option<String>, silent: Vec<String>) -> Self {
        Self {
            items,
            next,
            silent,
        }
    }

    /// A list without pages.
    pub(crate) const fn whole(items: Vec<T>) -> Self {
        Self::new(items, None, Vec::new())
    }

    /// Adds the next page.
    pub(crate) fn append(&mut self, page: Self) {
        self.items.extend(page.items);
        self.next = page.next;
        for node in page.silent {
            if !self.silent.contains(&node) {
                self.silent.push(node);
            }
        }
    }
}

impl<T> Default for Listed<T> {
    fn default() -> Self {
        Self::whole(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use api::response::{JobState, Rules};
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_and_words_of_another_release_are_kept() {
        let rule = json!({"name": "a", "kind": "mix", "colour": 7, "jobs": [{"state": "asleep"}]});
        let sent = json!({"rules": [rule], "cost": {}});
        let answer = Answer::<Rules>::read(sent.clone()).unwrap();
        assert_eq!(json!(answer), sent);
        let rules = answer
            .into_list("rules", |it| Listed::whole(it.rules))
            .items;
        assert_eq!(json!(rules), json!([rule]));
        assert_eq!((rules[0].kind.as_str(), rules[0].paused), ("mix", false));
        assert_eq!(rules[0].jobs[0].state.known(), None::<JobState>);
    }
}
