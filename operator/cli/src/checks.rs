//! Finds the errors that parsing a file cannot detect: errors in the expressions and programs of checks, and
//! in upgrades.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use netsplit_backend_local::is_program;
use netsplit_chain_api::{Connector, Network};
use netsplit_spec::{Expectation, Experiment, Origin, Problem, Testnet, checks::Script};

use crate::{cli::TargetKind, images::choice, problem::Usage};

/// Returns whether the experiment has anything for [`problems`] to check.
pub fn are_needed(experiment: &Experiment) -> bool {
    let has_check =
        experiment.expect.iter().any(|one| matches!(one, Expectation::Query(_) | Expectation::Script(_)));
    has_check || experiment.upgrades().next().is_some()
}

/// Checks an experiment that is about to run. Fails with all [`problems`] of the experiment and of the
/// testnet's `loadScript`, or if the program of an upgrade is missing.
pub fn ensure(experiment: &Experiment, testnet: &Testnet, place: TargetKind) -> Result<(), Usage> {
    let all = problems(experiment, testnet, place).into_iter().chain(load_script_problem(testnet, place));
    let lines: Vec<String> = all.map(|problem| problem.to_string()).collect();
    if !lines.is_empty() {
        return Err(Usage(lines.join("\n")));
    }
    if matches!(place, TargetKind::Machine) {
        netsplit_supervisor::upgrades::validate(experiment, testnet)
            .map_err(|error| Usage(format!("{error:#}")))?;
    }
    Ok(())
}

/// Returns the problems that an experiment would have on this testnet, in this place.
pub fn problems(experiment: &Experiment, testnet: &Testnet, place: TargetKind) -> Vec<Problem> {
    let inspector = std::cell::LazyCell::new(|| {
        let plan = netsplit_plan::plan_testnet(testnet);
        let nowhere: Connector = Arc::new(|| Box::pin(async { Err(io::ErrorKind::NotConnected.into()) }));
        let network: Network = Arc::new(move |_, _| Arc::clone(&nowhere));
        crate::chains::of(&plan)?.inspector(&plan, &network)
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
            Expectation::Script(check) => script_error("script", &check.script, folder, place)?,
            _ => return None,
        };
        Some(mistake.at(
            &experiment.origin,
            &format!("Experiment/{}", experiment.name),
            &format!("spec.expect[{index}]"),
        ))
    };
    let mut problems: Vec<Problem> = experiment.expect.iter().enumerate().filter_map(mistake).collect();
    if let Err(unfit) = netsplit_spec::fits(runs_in(testnet, place), testnet, Some(experiment)) {
        problems.extend(unfit.iter().cloned());
    }
    if place == TargetKind::Machine {
        problems.extend(choice::replaced_upgrades(experiment, testnet));
    }
    problems
}

/// Returns the environment whose rules apply to a testnet's programs and images.
pub fn runs_in(testnet: &Testnet, place: TargetKind) -> netsplit_spec::Runtime {
    match place {
        TargetKind::Machine => netsplit_spec::Runtime::local(testnet),
        TargetKind::Kubernetes => netsplit_spec::Runtime::Pods,
    }
}

/// Returns the problem with a testnet's `loadScript`, if it has one.
pub fn load_script_problem(testnet: &Testnet, place: TargetKind) -> Option<Problem> {
    let mistake =
        script_error("loadScript", testnet.load_script.as_ref()?, testnet.folder.as_deref(), place)?;
    Some(mistake.at(&testnet.origin, &format!("Testnet/{}", testnet.name), "spec"))
}

struct FieldError {
    field: String,
    message: String,
}

impl FieldError {
    fn at(self, origin: &Origin, document: &str, within: &str) -> Problem {
        origin.problem(document, &format!("{within}.{}", self.field), self.message)
    }
}

fn script_error(
    field: &str,
    script: &Script,
    folder: Option<&Path>,
    place: TargetKind,
) -> Option<FieldError> {
    if matches!(place, TargetKind::Kubernetes) {
        let message =
            "on Kubernetes the script runs in a pod, and needs an `image` that has its program".to_owned();
        return script.image.is_none().then(|| FieldError { field: field.to_owned(), message });
    }
    let program = script.words().into_iter().next()?;
    let message = if program.contains('/') {
        let file: PathBuf = folder.unwrap_or(Path::new("")).join(&program).components().collect();
        match file.is_file() {
            true if is_program(&file) => return None,
            true => format!("{0} may not be run: `chmod +x {0}`", file.display()),
            false => {
                format!(
                    "there is no program {}: paths are relative to the directory of this file",
                    file.display()
                )
            }
        }
    } else {
        if which::which(&program).is_ok() {
            return None;
        }
        format!(
            "there is no program `{program}` on the PATH: for a program next to this file, \
             write `./{program}`"
        )
    };
    Some(FieldError { field: format!("{field}.run"), message })
}
