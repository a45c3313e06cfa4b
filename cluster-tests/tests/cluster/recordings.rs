//! Recordings and VOD files.

mod access;
mod basics;
mod codecs;
mod damage;
mod delete;
mod disks;
mod downloads;
mod files;
mod handover;
mod kills;
mod minio;
mod mp4;
pub(crate) mod object_store;
mod operated;
mod outage;
mod proof;
mod repair;
mod rtmfp;
mod rules;
mod seeks;
mod sequence;
mod shared_bucket;
mod sessions;
mod transitions;
mod vod;
mod vod_files;
mod webhooks;
