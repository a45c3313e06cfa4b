//! The patterns of `application.clearStreams` and `application.clearSharedObjects`.

/// Whether a pattern matches a name: `/` for all names, `/a`, `/rooms/*`, `/cam?`.
#[must_use]
pub fn names(pattern: &str, name: &str) -> bool {
    let pattern = pattern.trim_start_matches('/');
    pattern.is_empty() || wildmatch::WildMatch::new(pattern).matches(name)
}

/// Like [`names`], for shared objects: a pattern with `?` also stands for everything in a folder that it matches.
#[must_use]
pub fn names_object(pattern: &str, name: &str) -> bool {
    names(pattern, name) || pattern.contains('?') && names(&format!("{pattern}/*"), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_of_objects_includes_the_folders_that_it_matches() {
        assert!(
            names_object("/rooms/r??", "rooms/r01/users")
                && !names("/rooms/r??", "rooms/r01/users")
        );
        assert!(!names_object("/rooms", "rooms/users"));
    }

    #[test]
    fn patterns_are_those_of_flash_media_server() {
        for (pattern, text, expected) in [
            ("a", "a", true),
            ("a", "ab", false),
            ("*", "", true),
            ("cam*", "cam1", true),
            ("c*m?", "cam1", true),
            ("*1*2", "a1b12", true),
            ("*1*2", "a1b1", false),
            ("rooms/*", "rooms/1/a", true),
            ("?", "", false),
        ] {
            let found = names(pattern, text);
            assert_eq!(found, expected, "{pattern} {text}");
        }
    }
}
