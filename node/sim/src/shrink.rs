//! Shrinks a failing scenario to a minimal one that fails in the same way.

use std::fmt;

use crate::{Outcome, Scenario, Topology, run_scenario};

/// Removes one fault after another, for as long as the failure remains. In the result, no single further
/// simplification keeps the failure.
pub fn shrink(mut scenario: Scenario) -> (Scenario, Outcome) {
    let kind = |outcome: &Outcome| {
        outcome.failure.as_ref().map(|text| {
            text.split(':').take(1).flat_map(str::chars).filter(|c| !c.is_ascii_digit()).collect::<String>()
        })
    };
    let mut outcome = run_scenario(scenario.clone());
    loop {
        let tried = simpler(&scenario).into_iter().map(|simpler| (simpler.clone(), run_scenario(simpler)));
        let shortest =
            tried.filter(|(_, other)| kind(other) == kind(&outcome)).min_by_key(|(_, other)| other.messages);
        match shortest {
            Some(found) => (scenario, outcome) = found,
            None => return (scenario, outcome),
        }
    }
}

fn simpler(scenario: &Scenario) -> Vec<Scenario> {
    let with = |change: &dyn Fn(&mut Scenario)| {
        let mut simpler = scenario.clone();
        change(&mut simpler);
        simpler
    };
    let mut all = vec![
        with(&|s| s.byzantine = None),
        with(&|s| s.loss_percent = 0),
        with(&|s| s.power_loss = None),
        with(&|s| s.wipe = None),
        with(&|s| s.clocks_off_ms.fill(0)),
        with(&|s| s.crashes.fill(Vec::new())),
        with(&|s| s.topology = Topology::Mesh),
    ];
    all.extend((0..scenario.cuts.len()).map(|cut| {
        with(&|s| {
            s.cuts.remove(cut);
        })
    }));
    all.extend((0..scenario.nodes()).map(|node| {
        with(&|s| {
            s.crashes[node].pop();
        })
    }));
    all.retain(|simpler| simpler.to_string() != scenario.to_string());
    all
}

/// Writes one line for the network, and one for each fault.
impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:?} of {} nodes, powers {:?}, {} % loss",
            self.topology,
            self.nodes(),
            self.powers,
            self.loss_percent
        )?;
        self.byzantine.iter().try_for_each(|node| writeln!(f, "node {node} is Byzantine"))?;
        self.power_loss.iter().try_for_each(|at| writeln!(f, "all nodes crash ({} ms)", at / 1000))?;
        if let Some(wipe) = self.wipe {
            writeln!(f, "node {} loses its data ({} ms)", self.nodes() - 1, wipe.at / 1000)?;
        }
        if self.clocks_off_ms.iter().any(|off| *off != 0) {
            writeln!(f, "clocks are off by {:?} ms", self.clocks_off_ms)?;
        }
        for cut in &self.cuts {
            let side: Vec<_> = (0..self.nodes()).filter(|node| cut.separates(0, *node)).collect();
            writeln!(f, "nodes {side:?} are cut off from {} to {} ms", cut.from / 1000, cut.until / 1000)?;
        }
        let mut crashes = self.crashes.iter().enumerate().filter(|(_, lives)| !lives.is_empty());
        crashes.try_for_each(|(node, lives)| writeln!(f, "node {node} crashes after {lives:?} effects"))
    }
}
