//! Live streams over RTMP.

mod audience;
mod claims;
mod corner_cases;
mod encoders;
mod failover;
mod fidelity;
mod hostile;
mod last_frames;
mod late_viewers;
mod links;
mod local_delivery;
mod multitrack;
mod obs;
mod pauses;
mod peers;
mod publishers;
mod returning;
mod urls;
