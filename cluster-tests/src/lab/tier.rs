//! The tier of a test follows from its path; `.config/nextest.toml` selects tests by the same rule.
//!
//! | module | tier | may |
//! |---|---|---|
//! | any other, outside the program `cluster` | `quick` | use the programs of `cluster-tests/peers/install --quick` |
//! | any other in that program; `long` | `portable` | use all programs in `target/peers`, and compute for long |
//! | `needs_system` | `system` | also use root and system packages |
//! | `timed` | `timed` | also bound wall time; such tests do not run beside those of other tiers |
//!
//! The checks here fail a test that is in the wrong tier, also on a machine where it would pass.

use std::time::Duration;

/// Declares that the running test needs root or a system package.
///
/// # Panics
/// The test is in the portable tier.
#[track_caller]
pub fn needs_system(what: &str) {
    assert!(
        is_in(&["needs_system", "timed"]),
        "this test needs {what}: move it into a module `needs_system`"
    );
}

/// Declares that the running test starts a program that keeps a core busy, such as a browser. Two of those at a time
/// starve each other, and video then stands still for a minute.
///
/// # Panics
/// nextest may run the test beside another such test.
#[track_caller]
pub fn needs_core(program: &str) {
    let group = std::env::var("NEXTEST_TEST_GROUP").unwrap_or_default();
    assert!(
        group == "graphical" || is_in(&["timed"]),
        "this test starts {program}: give it the attribute #[weight(graphical)]"
    );
}

/// Checks that an action took at most `limit`.
///
/// # Panics
/// It took longer, or the test is not in the timed tier.
#[track_caller]
pub fn within(what: &str, limit: Duration, took: Duration) {
    assert!(
        is_in(&["timed"]),
        "this test bounds the time of {what}: move it into a module `timed`"
    );
    eprintln!("{what}: {took:?}, limit {limit:?}");
    assert!(took <= limit, "{what}: {took:?} is more than {limit:?}");
}

/// Whether the running test is in one of these modules. nextest starts a process per test and passes
/// the test's path as an argument. Other runners have no tiers.
fn is_in(modules: &[&str]) -> bool {
    std::env::var_os("NEXTEST").is_none() || std::env::args().any(|arg| names(&arg, modules))
}

fn names(path: &str, modules: &[&str]) -> bool {
    let mut parents = path.rsplit("::").skip(1);
    parents.any(|parent| modules.contains(&parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_module_of_the_path_selects_a_tier() {
        assert!(names("web::freeze::timed::a_test", &["timed"]));
        assert!(names("timed::a_test", &["timed"]));
        assert!(!names("web::freeze::timed", &["timed"]));
        assert!(!names("web::untimed::a_test", &["timed"]));
    }
}
