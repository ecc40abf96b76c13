//! How a run ends on a busy host.

use super::*;

#[test]
fn an_overloaded_host_excuses_a_miss_and_only_a_miss() {
    let w = World::default;
    let lag = |from: u64, to: u64| -> Box<dyn Fn(u64) -> HostPressure> {
        Box::new(move |now| HostPressure {
            lag_p99_ms: if (from..to).contains(&now) { 400.0 } else { 1.0 },
            ..HostPressure::default()
        })
    };
    let cpu = |share: f64| -> Box<dyn Fn(u64) -> HostPressure> {
        Box::new(move |_| HostPressure { cpu_pressure: Some(share), ..HostPressure::default() })
    };
    ends("passes all the same", World { host: cpu(1.0), ..w() }, Phase::Passed, [P; 3], "compared");
    ends(
        "late and overloaded",
        World { recovers_after: Some(5_500), host: lag(23_000, 24_000), ..w() },
        Phase::Invalid,
        [P, I, P],
        "host overloaded: scheduling lag of 400 ms",
    );
    ends(
        "late, overloaded before",
        World { recovers_after: Some(5_500), host: lag(1_000, 4_000), ..w() },
        Phase::Failed,
        [P, F, P],
        "only 5.",
    );
    ends(
        "late under busy loops",
        World { recovers_after: None, host: cpu(0.97), ..w() },
        Phase::Invalid,
        [P, I, P],
        "tasks waited for a CPU 97 %",
    );
    ends(
        "late under normal load",
        World { recovers_after: None, host: cpu(0.7), ..w() },
        Phase::Failed,
        [P, F, P],
        "no new final block",
    );
    let steal: Box<dyn Fn(u64) -> HostPressure> =
        Box::new(|_| HostPressure { steal: Some(0.5), ..HostPressure::default() });
    ends(
        "steal",
        World { recovers_after: None, host: steal, ..w() },
        Phase::Invalid,
        [P, I, P],
        "50 % of the CPU time was stolen",
    );
    ends(
        "stall missed",
        World { in_flight: 5_800, host: cpu(0.97), ..w() },
        Phase::Invalid,
        [I, P, P],
        "host overloaded",
    );
    ends(
        "the observer slept",
        World { recovers_after: Some(5_500), asleep: between(22_000, 24_000), ..w() },
        Phase::Invalid,
        [P, I, P],
        "the observer was delayed for 2100 ms",
    );
    ends(
        "a fork is never excused",
        World { forks_at: Some(15), host: cpu(1.0), ..w() },
        Phase::Failed,
        [N, N, F],
        "fork",
    );
    ends(
        "dead before",
        World { dead: Box::new(|_| true), host: cpu(1.0), ..w() },
        Phase::Invalid,
        [N; 3],
        "host overloaded: tasks waited",
    );
}
