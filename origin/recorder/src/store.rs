//! The places that have segments: this origin's folder, the object store, the folders of other origins, and VOD files.

pub(crate) mod bucket;
pub(crate) mod folder;
pub(crate) mod peers;
pub mod vod_files;
