//! The pages in which the system gives memory to scripts.

/// An instance uses a little of many pages. With huge ones, an idle instance takes three times the memory.
#[cfg(target_os = "linux")]
pub(super) fn use_small_ones() {
    // This is about the whole process. Without it, instances are only larger.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Elsewhere there are none that the system chooses by itself.
#[cfg(not(target_os = "linux"))]
pub(super) fn use_small_ones() {}
