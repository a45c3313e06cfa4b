//! What operators use: `selvage serve`, the admin API and the console.

mod api;
mod console;
mod serve;
pub(crate) mod site;
