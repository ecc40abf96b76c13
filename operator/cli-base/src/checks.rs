//! Finds the errors that parsing a file cannot detect: errors in the expressions and programs of checks, and
//! in upgrades.

use std::{io, sync::Arc};

use netsplit_chain_api::{Connector, Network};
use netsplit_host::Usage;
use netsplit_spec::{Expectation, Experiment, Origin, Problem, Testnet};

use crate::rules::{FieldError, Rules};

/// Returns whether the experiment has anything for [`problems`] to check.
pub fn are_needed(experiment: &Experiment) -> bool {
    let has_check =
        experiment.expect.iter().any(|one| matches!(one, Expectation::Query(_) | Expectation::Script(_)));
    has_check || experiment.upgrades().next().is_some()
}

/// Checks an experiment that is about to run. Fails with all [`problems`] of the experiment and of the
/// testnet's `loadScript`, or if the program of an upgrade is missing.
pub fn ensure(rules: &dyn Rules, experiment: &Experiment, testnet: &Testnet) -> Result<(), Usage> {
    let all = problems(rules, experiment, testnet).into_iter().chain(load_script_problem(rules, testnet));
    let lines: Vec<String> = all.map(|problem| problem.to_string()).collect();
    if !lines.is_empty() {
        return Err(Usage(lines.join("\n")));
    }
    rules.find_upgrades(experiment, testnet)
}

/// Returns the problems that an experiment would have on a resolved testnet.
pub fn problems(rules: &dyn Rules, experiment: &Experiment, testnet: &Testnet) -> Vec<Problem> {
    let inspector = std::cell::LazyCell::new(|| {
        let plan = netsplit_plan::plan_testnet(testnet);
        let nowhere: Connector = Arc::new(|| Box::pin(async { Err(io::ErrorKind::NotConnected.into()) }));
        let network: Network = Arc::new(move |_, _| Arc::clone(&nowhere));
        rules.catalog()(&plan)?.inspector(&plan, &network)
    });
    let folder = experiment.folder.as_deref();
    let mistake = |(index, expectation): (usize, &Expectation)| {
        let mistake = match expectation {
            Expectation::Query(query) => {
                let field = if query.holds.is_some() { "query.holds" } else { "query.equal" };
                // An error in the chain itself is reported when its testnet is checked.
                let message =
                    inspector.as_ref().ok()?.check(query.holds.as_ref().or(query.equal.as_ref())?).err()?;
                FieldError { field: field.to_owned(), message }
            }
            // The program may be one that only the node has, so it cannot be looked up here.
            Expectation::Script(check) if check.inside.is_some() => return None,
            Expectation::Script(check) => rules.script_error("script", &check.script, folder)?,
            _ => return None,
        };
        Some(mistake.at(
            &experiment.origin,
            &format!("Experiment/{}", experiment.name),
            &format!("spec.expect[{index}]"),
        ))
    };
    let mut problems: Vec<Problem> = experiment.expect.iter().enumerate().filter_map(mistake).collect();
    if let Err(unfit) = netsplit_spec::fits(rules.runtime(testnet), testnet, Some(experiment)) {
        problems.extend(unfit.iter().cloned());
    }
    problems.extend(rules.replaced_upgrades(experiment, testnet));
    problems
}

/// Returns the problem with a testnet's `loadScript`, if it has one.
pub fn load_script_problem(rules: &dyn Rules, testnet: &Testnet) -> Option<Problem> {
    let mistake =
        rules.script_error("loadScript", testnet.load_script.as_ref()?, testnet.folder.as_deref())?;
    Some(mistake.at(&testnet.origin, &format!("Testnet/{}", testnet.name), "spec"))
}

impl FieldError {
    fn at(self, origin: &Origin, document: &str, within: &str) -> Problem {
        origin.problem(document, &format!("{within}.{}", self.field), self.message)
    }
}
