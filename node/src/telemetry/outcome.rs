//! Reports a collector that takes no spans as a problem.

use std::time::Duration;

use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use parking_lot::{Mutex, MutexGuard};
use problems::{Code, Inspection};

use super::{Kind, Phase};

/// The error of the last export. A process has one exporter.
fn last_error() -> MutexGuard<'static, Option<String>> {
    static ERROR: Mutex<Option<String>> = Mutex::new(None);
    ERROR.lock()
}

/// Wraps the OTLP exporter, and stores the result of each export for [`probe`].
#[derive(Debug)]
pub(super) struct Watched(pub(super) opentelemetry_otlp::SpanExporter);

impl SpanExporter for Watched {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let outcome = self.0.export(batch).await;
        *last_error() = outcome.as_ref().err().map(|error| {
            let why = crate::config::without_user(&error.to_string());
            format!("The collector takes no spans, so traces are lost. {why}")
        });
        outcome
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.0.shutdown_with_timeout(timeout)
    }

    fn shutdown(&self) -> OTelSdkResult {
        self.0.shutdown()
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.0.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.0.set_resource(resource);
    }
}

/// Returns a probe that reports `traces_lost` from a failed export until the next successful one.
///
/// While exports fail, the probe makes a span from time to time. Otherwise an idle node would not detect that the collector is back.
pub(crate) fn probe() -> impl FnMut(&mut Inspection) + Send {
    let mut retry_at = Duration::ZERO;
    move |inspection| {
        let Some(cause) = last_error().clone() else {
            return;
        };
        let (now, patience) = (inspection.now.uptime, inspection.settings.stall / 2);
        inspection.find_here(Code::TracesLost, "", &cause).confirm = patience;
        if now >= retry_at {
            retry_at = now + patience;
            Phase::always("trace.resume", Kind::Internal, None, None).end();
        }
    }
}
