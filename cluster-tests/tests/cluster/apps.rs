//! Applications (`main.asc`).

mod bandwidth;
mod deploy;
mod fms_admin;
mod groups;
mod input;
mod neighbours;
mod order;
mod peers;
mod samples;
mod scripts;
mod speed;
