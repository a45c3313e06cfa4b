//! What operators use: `selvage serve`, the admin API and the console.

mod age;
mod api;
mod audience;
mod channel_page;
mod churn;
mod clock;
mod commands;
mod console;
mod disks;
pub(crate) mod domain;
pub(crate) mod serve;
