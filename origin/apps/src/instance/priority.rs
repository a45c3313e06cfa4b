//! Which threads run first when there is not enough processor time for all.

/// The thread of a script that takes too long runs when no other needs the time: streams and other scripts do not wait for it.
/// It cannot go back.
pub(super) fn go_last() {
    set(19);
}

/// The thread of any script: streams do not wait for it.
pub(super) fn go_behind_streams() {
    set(5);
}

#[cfg(target_os = "linux")]
fn set(nice: i32) {
    // On Linux, this is about the calling thread.
    let _ = rustix::process::setpriority_process(None, nice);
}

/// Elsewhere this would be about the whole process.
#[cfg(not(target_os = "linux"))]
fn set(_nice: i32) {}
