//! The PROXY protocol, RTMPT and WebSockets.

mod balancer;
mod proxy;
mod tunnels;
