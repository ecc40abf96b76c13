//! Starts and inspects a single process of a node, wherever it runs: on the host, inside an image on one machine, or
//! in a sidecar's container in a pod. The launcher decides when.
//!
//! # Where to change what
//!
//! * `command_line.rs` and `spawn.rs` choose a process's program, variables and listener.
//! * `image_root.rs` runs processes inside an image on one machine.
//! * `sidecars.rs` runs a sidecar in a container of its own.
//! * `listener.rs` runs a seccomp listener as the first process of a container.
//! * `home.rs` gives a node its own home folder.

pub mod channel;
pub mod command_line;
pub mod home;
pub mod image_root;
pub mod kernel;
pub mod listener;
pub mod reaper;
pub mod sidecars;
pub mod spawn;
