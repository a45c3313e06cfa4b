//! Tells an origin of 0.3.0 from older ones. None of them announces its release.
//!
//! Last needed for release 0.3.0.

use tonic::{Code, Status};

use super::{Release, Version};

/// A method without side effects that 0.3.0 has, and older releases do not.
pub(super) const PROBE_PATH: &str = "/selvage.fabric.v1.Recordings/Health";

/// The release of a server that has answered the probe without an announcement. `status` is that in the head of the response.
pub(super) fn release_of(status: Option<Status>) -> Result<Release, Status> {
    match status {
        None => Ok(Release::UNANNOUNCED),
        Some(status) if status.code() == Code::Unimplemented => {
            Ok(Release::unannounced(Version::new(0, 2, 0)))
        }
        Some(status) => Err(status),
    }
}
