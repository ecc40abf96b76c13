//! The trial that shows that faults expire when their lease is not renewed. The tests run it briefly, and the
//! soak runs it many times.

use std::{
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use nix::{sys::signal::Signal, unistd::geteuid};

use crate::{Kind, Lab, PATIENCE, Testnet, kill, until};

/// The number of testnets that are tested in parallel, since most of a round is spent waiting for faults to
/// expire.
const PARALLEL_TESTNETS: u32 = 5;
/// The time by which a fault may outlast its lease on a busy machine.
const SLACK: Duration = Duration::from_secs(3);
/// The connection time, in milliseconds, that separates a link without a fault from the slow link.
const FAST: f64 = 300.0;
const SLOW: &str = "600ms";

/// Two validators whose link is cut in one direction and slow in the other.
#[derive(Clone, Debug)]
struct Trial {
    testnet: String,
    from: i32,
    to: String,
}

/// Checks that no fault outlives netsplit, and returns a description of each violation.
///
/// During a cut and a slow link, this sends SIGSTOP to all of netsplit's processes except the nodes. The
/// faults must then expire within `lease`, which is the lease of the lab's testnets. It then applies the same
/// faults again and sends SIGKILL to the same processes, after which no process may be left. Both steps are
/// tested at least `times` times.
pub fn faults_beyond_their_lease(
    lab: &Lab,
    lease: Duration,
    times: u32,
    mut say: impl FnMut(&str),
) -> Vec<String> {
    let mut wrong = Vec::new();
    let rounds = times.div_ceil(PARALLEL_TESTNETS);
    for round in 1..=rounds {
        let trials = bring_up(lab);
        break_links(lab, &trials);
        let freed = stop(lab, &trials, lease, &mut wrong);
        say(&format!(
            "{} of {}: stopped, and free after {:.1} s",
            round * PARALLEL_TESTNETS,
            rounds * PARALLEL_TESTNETS,
            freed.as_secs_f64()
        ));
        break_links(lab, &trials);
        signal(lab, Signal::SIGKILL);
        until("no process is left", PATIENCE, || lab.processes().is_empty());
        say(&format!(
            "{} of {}: killed, and nothing left",
            round * PARALLEL_TESTNETS,
            rounds * PARALLEL_TESTNETS
        ));
    }
    lab.ok(&["down", "--all"]);
    lab.assert_nothing_left();
    wrong
}

fn bring_up(lab: &Lab) -> Vec<Trial> {
    let names: Vec<String> = (0..PARALLEL_TESTNETS).map(|n| format!("lease-{n}")).collect();
    let up = |name: &String| {
        let file =
            lab.write(&format!("{name}.yaml"), &Testnet { validators: 2, ..Testnet::new(name) }.yaml());
        lab.start(&["up", "-f", &file, "--detach"])
    };
    let ups: Vec<_> = names.iter().map(up).collect();
    for up in ups {
        let ended = up.wait(PATIENCE);
        assert_eq!(ended.code, Some(0), "{ended:#?}");
    }
    let trial = |testnet: String| {
        let status = lab.status(&testnet);
        let (from, to) = (status.node("validator-0").pid, status.node("validator-1").address.clone());
        Trial { testnet, from, to }
    };
    names.into_iter().map(trial).collect()
}

fn break_links(lab: &Lab, trials: &[Trial]) {
    let cut = ["cut", "validator-0", "validator-1", "--one-way", "--for", "10m", "-t"];
    let link = ["link", "validator-1", "validator-0", "--one-way", "--latency", SLOW, "--for", "10m", "-t"];
    for fault in [&cut[..], &link[..]] {
        let commands: Vec<_> =
            trials.iter().map(|trial| lab.start(&[fault, &[trial.testnet.as_str()]].concat())).collect();
        for command in commands {
            let ended = command.wait(PATIENCE);
            assert!(ended.code == Some(0) && ended.stdout.contains("proven"), "{ended:#?}");
        }
    }
    for trial in trials {
        assert_eq!(trial.connect_ms(), None, "{} is cut", trial.testnet);
    }
}

/// Stops netsplit's processes, and returns how long it took until all links were free of faults.
fn stop(lab: &Lab, trials: &[Trial], lease: Duration, wrong: &mut Vec<String>) -> Duration {
    signal(lab, Signal::SIGSTOP);
    let began = Instant::now();
    let mut still_faulted: Vec<&Trial> = trials.iter().collect();
    while !still_faulted.is_empty() && began.elapsed() < lease + SLACK {
        still_faulted.retain(|trial| trial.connect_ms().is_none_or(|took| took > FAST));
    }
    let freed = began.elapsed();
    wrong.extend(still_faulted.iter().map(|trial| {
        format!("links of {} were not free {:.1} s after SIGSTOP", trial.testnet, freed.as_secs_f64())
    }));
    signal(lab, Signal::SIGCONT);
    for trial in trials {
        // A resumed process must not renew an expired fault. `heal` removes it from the status.
        until("netsplit is awake", PATIENCE, || lab.try_status(&trial.testnet).is_some());
        lab.run(&["heal", "-t", &trial.testnet]);
        until("no fault is left", PATIENCE, || lab.status(&trial.testnet).faults.is_empty());
    }
    freed
}

fn signal(lab: &Lab, signal: Signal) {
    // A killed launcher would end its node, which has to end without that help.
    for process in
        lab.processes().iter().filter(|process| !matches!(process.kind, Kind::Node | Kind::Launcher))
    {
        kill(process.pid, signal);
    }
}

impl Trial {
    /// Measures how long it takes to connect to the other validator's peer port, without the help of any
    /// netsplit process. Returns `None` if the connection fails or takes more than a second.
    fn connect_ms(&self) -> Option<f64> {
        let script =
            "s=${EPOCHREALTIME/./}; exec 3<>/dev/tcp/$0/26600; e=${EPOCHREALTIME/./}; echo $((e - s))";
        let mut nsenter = Command::new("nsenter");
        nsenter.args(["--target", &self.from.to_string(), "--net"]);
        if !geteuid().is_root() {
            nsenter.args(["--user", "--preserve-credentials"]);
        }
        nsenter.args(["timeout", "1", "bash", "-c", script, &self.to]);
        let ended =
            nsenter.stdin(Stdio::null()).stderr(Stdio::null()).output().expect("a machine has nsenter");
        let printed = String::from_utf8_lossy(&ended.stdout);
        ended.status.success().then(|| printed.trim().parse::<f64>().expect("microseconds") / 1_000.0)
    }
}
