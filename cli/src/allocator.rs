//! Lets the allocator return freed memory at once.
//!
//! By default mimalloc keeps freed pages for a second and builds new objects in them, so a few small objects pin what large ones
//! have touched. After a flood of downloads, that was over half of 512 MB. Returning pages at once costs some CPU time, so a server
//! does it only if it has little memory.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use node::budget::Budget;

/// The variable with mimalloc's delay in milliseconds. It is read before `main`, and the function that sets it needs unsafe code.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// The largest memory limit of a small server.
const SMALL: u64 = 2 << 30;

/// If the system gives this process little memory, starts the program again in the same process with the variable set. If that
/// fails, the server runs with the default.
pub(crate) fn return_pages_if_small() {
    if Budget::of_process(0).figures().limit > SMALL || std::env::var_os(PURGE_DELAY).is_some() {
        return;
    }
    let mut arguments = std::env::args_os();
    if let (Ok(program), Some(name)) = (std::env::current_exe(), arguments.next()) {
        let mut again = Command::new(program);
        let _failed = again
            .arg0(name)
            .args(arguments)
            .env(PURGE_DELAY, "0")
            .exec();
    }
}
