//! Measures the time during `netsplit up` in which netsplit is not waiting for wasmd.
//!
//! The times of two starts differ by more than the goal, so subtracting a start without netsplit would measure
//! only noise. Instead, this samples the processes and logs of a single start.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};

use crate::harness::{Harness, NAME};

const VALIDATORS: usize = 4;
const SAMPLE_EVERY: Duration = Duration::from_millis(5);

pub fn added_seconds(harness: &Harness) -> Result<f64> {
    let wasmd = super::wasmd()?;
    let nodes = format!("{{name: v, count: {VALIDATORS}}}");
    let chain = super::wasmd_chain(&wasmd);
    thread::scope(|scope| {
        let up = scope.spawn(|| harness.launch("bft: {blockTime: 500ms}", &nodes, &chain));
        let mut added = Duration::ZERO;
        while !up.is_finished() {
            let began = Instant::now();
            thread::sleep(SAMPLE_EVERY);
            if !waits_for(&wasmd, &harness.state_folder())? {
                added += began.elapsed();
            }
        }
        up.join().map_err(|_| anyhow!("the start panicked"))??;
        Ok(added.as_secs_f64())
    })
}

/// Returns whether a command of the ceremony runs, or all nodes run and one still lacks the first block.
fn waits_for(wasmd: &Path, state: &Path) -> Result<bool> {
    let mut nodes = 0;
    for pid in super::pids()? {
        let is_in = |link: &str, path: &Path| {
            fs::read_link(format!("/proc/{pid}/{link}")).is_ok_and(|target| target.starts_with(path))
        };
        if is_in("exe", wasmd) && is_in("cwd", state) {
            if !fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|it| it.contains("\0start\0")) {
                return Ok(true);
            }
            nodes += 1;
        }
    }
    let has_block = |node: usize| {
        let log = fs::read_to_string(state.join(format!("{NAME}/logs/v-{node}.log")));
        log.is_ok_and(|log| log.contains("committed state"))
    };
    Ok(nodes >= VALIDATORS && !(0..VALIDATORS).all(has_block))
}
