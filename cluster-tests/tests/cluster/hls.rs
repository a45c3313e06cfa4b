//! HLS and HTTP-FLV.

mod balancer;
mod hostile;
mod http_flv;
mod players;
mod playlists;
