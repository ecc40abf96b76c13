//! Converts suspensions and the statuses of shims to and from messages.

use std::time::Duration;

use netsplit_backend::ProcessFault;
use netsplit_proto::agent::{self as wire, node_hold::What, node_report};
use netsplit_shim_protocol::{State, Status, cpu_wait::CpuWait};

use super::WireError;

pub(crate) fn suspension(fault: ProcessFault, lease: Duration) -> wire::NodeHold {
    let what = match fault {
        ProcessFault::MayExit => What::MayExit,
        ProcessFault::Paused => What::Paused,
        ProcessFault::Failed => What::Failed,
        ProcessFault::Ended | ProcessFault::Interrupted { .. } => What::Ended,
        ProcessFault::Killed => What::Killed,
        ProcessFault::PoweredOff { .. } => What::PoweredOff,
    };
    let torn_seed = if let ProcessFault::PoweredOff { torn_seed } = fault { torn_seed } else { None };
    let kill_after_ms =
        if let ProcessFault::Interrupted { after_ms } = fault { Some(after_ms) } else { None };
    wire::NodeHold { what: what.into(), lease_ms: lease.as_millis() as u64, torn_seed, kill_after_ms }
}

pub(crate) fn read_suspension(message: &wire::NodeHold) -> Result<(ProcessFault, Duration), WireError> {
    let fault = match message.what() {
        What::MayExit => ProcessFault::MayExit,
        What::Paused => ProcessFault::Paused,
        What::Failed => ProcessFault::Failed,
        What::Ended => message
            .kill_after_ms
            .map_or(ProcessFault::Ended, |after_ms| ProcessFault::Interrupted { after_ms }),
        What::Killed => ProcessFault::Killed,
        What::PoweredOff => ProcessFault::PoweredOff { torn_seed: message.torn_seed },
        What::Unknown => return Err(WireError(format!("an unknown suspension {}", message.what))),
    };
    Ok((fault, Duration::from_millis(message.lease_ms)))
}

pub(crate) fn status(status: &Status) -> wire::NodeReport {
    let Status { state, pid, paused, suspension: fault, left, restarts, upgrade } = *status;
    let state = match state {
        State::Starting => None,
        State::Running => Some(node_report::State::Running(true)),
        State::Exited(code) => Some(node_report::State::Exited(code)),
        State::Killed(signal) => Some(node_report::State::Killed(signal)),
    };
    let held = fault.map(|fault| suspension(fault, left));
    wire::NodeReport { state, pid, paused, held, restarts, upgrade }
}

pub(crate) fn read_status(message: &wire::NodeReport) -> Result<Status, WireError> {
    let suspension = message.held.as_ref().map(read_suspension).transpose()?;
    Ok(Status {
        state: match message.state {
            None => State::Starting,
            Some(node_report::State::Running(_)) => State::Running,
            Some(node_report::State::Exited(code)) => State::Exited(code),
            Some(node_report::State::Killed(signal)) => State::Killed(signal),
        },
        pid: message.pid,
        paused: message.paused,
        suspension: suspension.map(|(fault, _)| fault),
        left: suspension.map_or_default(|(_, left)| left),
        restarts: message.restarts,
        upgrade: message.upgrade,
    })
}

pub(crate) fn cpu_wait(CpuWait { measured_ms, waited_ms }: CpuWait) -> wire::CpuWait {
    wire::CpuWait { measured_ms, waited_ms }
}

pub(crate) fn read_cpu_wait(wire::CpuWait { measured_ms, waited_ms }: wire::CpuWait) -> CpuWait {
    CpuWait { measured_ms, waited_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspensions_and_statuses_survive_encoding() {
        let lease = Duration::from_secs(30);
        let states = [State::Running, State::Exited(1), State::Exited(7), State::Killed(9)];
        let faults = [ProcessFault::Paused, ProcessFault::Failed, ProcessFault::Ended, ProcessFault::Killed];
        let power_losses =
            [None, Some(0), Some(u64::MAX)].map(|torn_seed| ProcessFault::PoweredOff { torn_seed });
        let faults = faults
            .into_iter()
            .chain(power_losses)
            .chain([ProcessFault::MayExit, ProcessFault::Interrupted { after_ms: 20 }]);
        for (one, state) in faults.zip(states.into_iter().cycle()) {
            assert_eq!(read_suspension(&suspension(one, lease)), Ok((one, lease)));
            let paused = one == ProcessFault::Paused;
            let reported = Status {
                state,
                pid: Some(7),
                paused,
                suspension: Some(one),
                left: lease,
                restarts: 2,
                upgrade: 7,
            };
            assert_eq!(read_status(&status(&reported)), Ok(reported));
        }
        let first = Status {
            state: State::Starting,
            pid: None,
            paused: false,
            suspension: None,
            left: Duration::ZERO,
            restarts: 0,
            upgrade: 0,
        };
        assert_eq!(read_status(&status(&first)), Ok(first));
        let newer = wire::NodeHold { what: 9, lease_ms: 1, torn_seed: None, kill_after_ms: None };
        assert_eq!(
            read_suspension(&newer).unwrap_err().to_string(),
            "the message has an unknown suspension 9"
        );
    }
}
