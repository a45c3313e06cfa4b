//! Canaries: each setting and API field that holds a secret gets a value of its own, and no part of it may appear anywhere.

mod canaries;
mod folders;
mod running;
mod slips;
