//! A host whose scripts may reach other servers.

use amf::Value;
use selvage_script::{Destination, Host, Slots};

/// Allows all connections.
pub(crate) struct Open;

impl Host for Open {
    fn open_object(&mut self, _: u32, _: &str, _: bool) -> Option<(u32, Slots)> {
        Some((0, Slots::new()))
    }
    fn lock_object(&mut self, _: u32) -> Option<(u32, Slots)> {
        None
    }
    fn clear_objects(&mut self, _: &str) -> bool {
        false
    }
    fn clear_streams(&mut self, _: &str) -> bool {
        false
    }
    fn recording(&mut self, _: &str) -> Option<(f64, f64)> {
        None
    }
    fn stream_time(&mut self, _: u32) -> f64 {
        0.0
    }
    fn check_destination(&mut self, _: Destination<'_>) -> Result<(), String> {
        Ok(())
    }
    fn ask_group(&mut self, _: u32, method: &str, _: Vec<Value>) -> Value {
        method.into()
    }
    fn client_bytes(&mut self, _: u64) -> [f64; 2] {
        [10.0, 20.0]
    }
}
