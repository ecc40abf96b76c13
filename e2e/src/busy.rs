//! The trial that shows that netsplit does not mistake a busy machine for a failing chain. The tests run it
//! briefly, and the soak runs it many times.

use std::process::{Child, Command, Stdio};

use crate::{Lab, exit};

/// Processes that spin in busy loops until this value is dropped.
#[derive(Debug)]
pub struct BusyLoops(Vec<Child>);

impl BusyLoops {
    /// Starts two loops.
    pub fn start() -> Self {
        Self::of(2)
    }

    pub fn of(count: usize) -> Self {
        let spin = |_| {
            let mut command = Command::new("sh");
            command.args(["-c", "while :; do :; done"]).stdin(Stdio::null());
            command.spawn().expect("every machine has a shell")
        };
        Self((0..count).map(spin).collect())
    }
}

impl Drop for BusyLoops {
    fn drop(&mut self) {
        for child in &mut self.0 {
            child.kill().expect("a busy loop does not end by itself");
            child.wait().expect("a child can be waited for");
        }
    }
}

/// The result of one run beside busy loops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Busy {
    Passed,
    /// The run was Invalid and the verdict blames the machine, which is acceptable.
    HostOverloaded,
    /// The run had any other result, which the text describes.
    Wrong(String),
}

/// Runs an experiment with one fault, which its chain would pass on an idle machine.
pub fn busy_run(lab: &Lab, experiment: &str) -> Busy {
    let (code, outcome) = lab.experiment(experiment);
    let proven = outcome.faults.first().is_some_and(|fault| fault.proven);
    match code {
        exit::PASSED if proven => Busy::Passed,
        exit::INVALID if outcome.blames_host() => Busy::HostOverloaded,
        _ => Busy::Wrong(format!("exit code {code}, fault proven: {proven}: {}", outcome.words())),
    }
}
