//! Shared objects.

use serde::Serialize;
use serde_json::Value;

use super::Paging;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SharedObjects {
    pub objects: Vec<SharedObject>,
    #[serde(flatten)]
    pub paging: Paging,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SharedObject {
    pub name: String,
    pub persistent: bool,
    pub version: u32,
    pub slots: usize,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Slots {
    pub object: SharedObject,
    pub slots: Vec<Slot>,
    #[serde(flatten)]
    pub paging: Paging,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Slot {
    pub name: String,
    pub bytes: usize,
    /// Absent above 4 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
}
