//! One file a command.

mod agree;
pub mod completions;
pub mod doctor;
pub mod down;
pub mod dry_run;
pub mod exec;
pub mod faults;
pub mod files;
pub mod init;
pub mod links;
pub mod list;
pub mod load;
pub mod logs;
pub mod page;
pub mod restart;
pub mod run;
pub mod scale;
mod screen;
pub mod stake;
pub mod start;
pub mod status;
pub mod stop;
mod story;
pub mod top;
pub mod up;
pub mod validate;
pub mod wallet;
