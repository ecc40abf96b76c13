//! The steps of a power loss, across all listeners of one node.

use std::{
    io, thread,
    time::{Duration, Instant},
};

use crate::{
    Client,
    client::POLL_INTERVAL,
    protocol::{Request, Status},
};

/// How long syncs block before the power fails. It exposes a node that acknowledges before its sync returns.
const SYNC_STALL: Duration = Duration::from_millis(100);

/// Blocks syncs for 100 ms, calls `kill`, takes back what was not synced, and returns the merged answers.
///
/// `kill` is called even after an error. If an attached process survives it for longer than the timeout, this
/// fails and changes no file.
pub fn power_off(listeners: &[Client], torn_seed: Option<u64>, kill: impl FnOnce()) -> io::Result<Status> {
    let stall = |listener: &Client, lease| listener.request(Request::Stall { lease }).map(drop);
    let stalled = listeners.iter().try_for_each(|listener| stall(listener, listener.timeout * 3));
    thread::sleep(SYNC_STALL);
    kill();
    stalled?;
    let result = take_back(listeners, torn_seed);
    if result.is_err() {
        listeners.iter().try_for_each(|listener| stall(listener, Duration::ZERO))?;
    }
    result
}

fn take_back(listeners: &[Client], torn_seed: Option<u64>) -> io::Result<Status> {
    for listener in listeners {
        request_when_idle(listener, Request::Status)?;
    }
    let mut merged = Status::default();
    for listener in listeners {
        merged.merge(request_when_idle(listener, Request::PowerLoss { torn_seed })?);
    }
    Ok(merged)
}

/// Repeats the request until the listener has answered it without having an attached process.
fn request_when_idle(listener: &Client, request: Request) -> io::Result<Status> {
    let deadline = Instant::now() + listener.timeout;
    loop {
        let status = listener.request(request)?;
        if status.attached == 0 {
            return Ok(status);
        }
        if Instant::now() >= deadline {
            return Err(io::Error::other("the node still has processes after it was killed"));
        }
        thread::sleep(POLL_INTERVAL);
    }
}
