//! A persistent and a temporary shared object of one name.
//!
//! The Raft log has one object for a name, of the kind that was opened first. If a script opens the other kind too, that *second object* is
//! stored under a reserved name. The script's instance sends the list of such names to its clients' sessions.

use std::collections::BTreeMap;

use model::{ObjectKind, ObjectName};

/// Flash allows no `~` in the name of an object. Access rules for a name also apply to the names below it.
const SUFFIX: &str = "/~second";

/// The most second objects of one instance.
pub const SECONDS_MAX: usize = 1024;

/// The names that have a second object, with the kind of that object.
pub type Seconds = BTreeMap<ObjectName, ObjectKind>;

/// The stored name of the second object; `None` if `name` is too long for that.
#[must_use]
pub fn second_name(name: &ObjectName) -> Option<ObjectName> {
    ObjectName::new(&format!("{name}{SUFFIX}")).ok()
}

/// The name that clients and scripts use, if `stored` is the name of a second object.
#[must_use]
pub fn first_name(stored: &str) -> Option<&str> {
    stored.strip_suffix(SUFFIX)
}

/// The name under which clients and scripts know a stored object.
#[must_use]
pub fn public_name(stored: &ObjectName) -> &str {
    first_name(stored.as_str()).unwrap_or(stored.as_str())
}

/// The stored name of the object that a client or script asks for; `None` if no object can have that name.
#[must_use]
pub fn stored_name(seconds: &Seconds, name: &str, kind: ObjectKind) -> Option<ObjectName> {
    let name = ObjectName::new(name).ok();
    let name = name.filter(|it| first_name(it.as_str()).is_none())?;
    match seconds.get(&name) == Some(&kind) {
        true => second_name(&name),
        false => Some(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_kind_of_a_second_object_has_another_name() {
        let seconds = Seconds::from([(ObjectName::new("a").unwrap(), ObjectKind::Temporary)]);
        let stored = |name, kind| stored_name(&seconds, name, kind);
        let second = stored("a", ObjectKind::Temporary).unwrap();
        assert_eq!((second.as_str(), public_name(&second)), ("a/~second", "a"));
        assert_eq!(stored("a", ObjectKind::Persistent).unwrap().as_str(), "a");
        assert_eq!(stored("b", ObjectKind::Temporary).unwrap().as_str(), "b");
        assert_eq!(stored("a/~second", ObjectKind::Temporary), None);
    }
}
