//! What the command line and a target say to each other, beyond the messages of the control protocol. The supervisor and the
//! client for Kubernetes both use it, so it knows neither of them.

pub mod options;
pub mod progress;
pub mod quality;
pub mod selector;

/// The version of the control protocol. A supervisor of another version can only be stopped.
pub const PROTOCOL: u32 = 2;
