//! While an origin of 0.4.0 is a member, channels and deployments keep that release's format, and that origin changes them.
//!
//! Last needed for release 0.4.0.

use api::{ApiCall, ApiReply, Error, Request};

use super::running::Running;

impl Running {
    /// The response of an origin of 0.4.0, if the request needs one.
    pub(super) async fn ask_old_origin(
        &self,
        request: &Request,
        call: &ApiCall,
    ) -> Result<Option<ApiReply>, Error> {
        let needs_rows = matches!(request, Request::Deploy { .. })
            || matches!(request, Request::Channel(_, it) if !it.is_read());
        if !needs_rows {
            return Ok(None);
        }
        match origin_raft::settings::compat::old_origin(&self.raft).await {
            Some(origin) => Self::pass_on(origin, call.clone()).await.map(Some),
            None => Ok(None),
        }
    }
}
