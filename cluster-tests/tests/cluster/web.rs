//! The web pages of an edge and the JavaScript client.

mod captions;
mod channel_page;
mod chat;
mod delay;
mod firefox;
mod freeze;
mod library;
mod player;
mod publish;
mod rooms;
mod scripted;
mod stalls;
mod uncarried;
mod viewers;
mod watch;
