//! HLS and HTTP-FLV.

mod balancer;
mod clocks;
mod costs;
mod gzip;
mod hostile;
mod http_flv;
mod players;
mod playlists;
