//! Compares a running testnet with its file. `up` applies the differences. A run applies only the links and the
//! load's rate of a file that it was given, and refuses a testnet that differs in any other way.

use anyhow::{Context as _, Result};
use netsplit_engine::changes::{self, Difference};
use netsplit_spec::{Experiment, Testnet};

use super::request::{Described, Named, Request};
use crate::{
    checks,
    problem::Usage,
    shutdown::Interrupt,
    targets::{Found, Launched, Target},
};

/// What a file has done to a running testnet.
pub enum Applied {
    Nothing,
    Live,
    /// The nodes are starting again, and may yet fail.
    Restart(Box<Launched>),
}

/// Applies a file to a running testnet, and prints the differences. If they cannot be applied while the testnet runs,
/// the error names the command to use instead.
pub async fn with_file(found: &Found, file: &str, wanted: &Testnet) -> Result<Applied> {
    let differences = crate::chains::differences(&found.handle.current_spec().await?, wanted)?;
    if differences.is_empty() {
        return Ok(Applied::Nothing);
    }
    let restarted = found.handle.change(file, wanted, &differences).await?;
    eprintln!("changed testnet `{}` as {file} says: {}", found.name(), changes::list(&differences));
    Ok(restarted.map_or(Applied::Live, |launched| Applied::Restart(Box::new(launched))))
}

/// The definition of a running testnet in a run's files.
#[derive(Clone)]
pub struct Definition {
    pub described: Described,
    /// Whether it comes from `-f` or from the experiment's own file. Otherwise none of it is applied, because the
    /// user did not name that file and there may be several.
    pub is_given: bool,
}

impl Definition {
    /// Finds the definition that the run would use if the testnet were not running.
    pub fn find(request: &Request, named: &[Named], current: &Testnet) -> Result<Option<Self>> {
        let given = request.given()?;
        let is_given = given.is_some();
        let other = || request.in_other_file(named).map_err(|error| Usage(format!("{error:#}")));
        let Some(mut described) = (if is_given { given } else { other()? }) else { return Ok(None) };
        // `run --keep` may have switched `interpose` on for the same file.
        described.testnet.interpose = described.testnet.interpose.with(current.interpose);
        described.testnet.in_images = current.in_images;
        Ok(Some(Self { described, is_given }))
    }

    /// Returns the testnet, if a run applies it.
    pub fn given(&self) -> Option<&Testnet> {
        self.is_given.then_some(&self.described.testnet)
    }

    /// Fails if the running testnet differs in anything that a run does not apply. `command` is
    /// [`Target::command`].
    pub fn ensure_matches(&self, current: &Testnet, command: &str) -> Result<(), Usage> {
        let Described { file, testnet } = &self.described;
        let mut differences = changes::between(current, testnet);
        differences.retain(|difference| !(self.is_given && is_applied_by_run(difference)));
        if differences.is_empty() {
            return Ok(());
        }
        let name = &testnet.name;
        let other_file = if self.is_given { "" } else { ", and `-f` selects another file for it" };
        Err(Usage(format!(
            "testnet `{name}` is running, and differs from {file}: {}. `{command} up -f {file} -t {name}` changes the \
             running testnet{other_file}. To leave it alone, give your testnet another name",
            changes::list(&differences)
        )))
    }

    /// Fails if an earlier command has left nodes upgraded, so that they no longer run what this definition says.
    /// An experiment with upgrades of its own goes on from there, which is how an upgrade is rolled back.
    pub fn ensure_not_upgraded(
        &self,
        found: &Found,
        experiment: &Experiment,
        command: &str,
    ) -> Result<(), Usage> {
        if found.state.upgraded.is_empty() || experiment.upgrades().next().is_some() {
            return Ok(());
        }
        let (name, file) = (found.name(), &self.described.file);
        Err(Usage(format!(
            "testnet `{name}` is running, and differs from {file}: an earlier run has upgraded {}. To test the new \
             version, name its `program` or `image` in that file and run `{command} up -f {file} -t {name}`. To go \
             back, run an `upgrade` with `to: {{}}`, or `{command} down -t {name}`, which deletes the data",
            netsplit_backend::first_few(&found.state.upgraded, 8)
        )))
    }
}

/// These changes are undone as easily as they are made, and restart no node.
fn is_applied_by_run(difference: &Difference) -> bool {
    matches!(difference.field.keys()[..], ["links", ..] | ["load", "transfersPerSecond"])
}

/// Returns an experiment's testnet if a user has already started it, after [`make_ready`].
pub async fn for_run(target: &dyn Target, request: &Request, interrupt: &Interrupt) -> Result<Option<Found>> {
    let found = interrupt.unless_signalled(started_by_user(target, request.testnet())).await??;
    let Some(found) = found else { return Ok(None) };
    let current = found.handle.current_spec().await?;
    let definition = Definition::find(request, &[], &current)?;
    request.ensure_overrides_used(definition.as_ref().and_then(Definition::given))?;
    if let Some(definition) = &definition {
        definition.ensure_not_upgraded(&found, &request.asked.experiment, &target.command())?;
    }
    make_ready(target, found, request, definition.as_ref(), interrupt).await.map(Some)
}

/// Does the same as [`for_run`], for a testnet that was running when its suite was checked. The upgrades of the
/// suite's earlier experiments are accepted, because they are part of its files.
pub async fn for_suite_run(
    target: &dyn Target,
    request: &Request,
    definition: Option<&Definition>,
    interrupt: &Interrupt,
) -> Result<Found> {
    let gone =
        || format!("testnet `{}` was running when the suite began, but has stopped", request.testnet());
    let found =
        interrupt.unless_signalled(started_by_user(target, request.testnet())).await??.with_context(gone)?;
    make_ready(target, found, request, definition, interrupt).await
}

/// Checks that the verdict will be about the files and images of a run, and only then applies a given file.
async fn make_ready(
    target: &dyn Target,
    found: Found,
    request: &Request,
    definition: Option<&Definition>,
    interrupt: &Interrupt,
) -> Result<Found> {
    let current = found.handle.current_spec().await?;
    definition.map_or(Ok(()), |definition| definition.ensure_matches(&current, &target.command()))?;
    let rules = target.rules();
    rules.ensure_same_choice(&current)?;
    let given = definition.filter(|definition| definition.is_given).map(|definition| &definition.described);
    let testnet = given.map_or_else(|| current.clone(), |given| given.testnet.clone().inheriting(&current));
    if !request.reader.set.is_empty() {
        // Validate here: the supervisor receives the experiment with the overrides applied, so its errors
        // could not name a line of the file.
        request.validate(&testnet)?;
    }
    let experiment = &request.asked.experiment;
    if checks::are_needed(experiment) {
        checks::ensure(&*rules, experiment, &testnet)?;
    }
    interrupt
        .unless_signalled(found.handle.ensure_same_software(&found.state, &testnet, experiment))
        .await??;
    match given {
        // The handle may have a copy of the earlier spec.
        Some(given) if !matches!(with_file(&found, &given.file, &given.testnet).await?, Applied::Nothing) => {
            target.get(found.name()).await?.with_context(|| format!("testnet `{}` has stopped", found.name()))
        }
        _ => Ok(found),
    }
}

/// Returns the spec of the running testnet if [`for_run`] would use it unchanged. Changes nothing.
pub async fn for_dry_run(target: &dyn Target, request: &Request) -> Result<Option<Testnet>> {
    // Ignore errors: if the state directory is unusable then no testnet is running, and a dry run does not
    // need one.
    let Ok(Some(found)) = started_by_user(target, request.testnet()).await else {
        return Ok(None);
    };
    let current = found.handle.current_spec().await?;
    if let Some(definition) = Definition::find(request, &[], &current)? {
        if let Err(Usage(why)) = definition.ensure_matches(&current, &target.command()) {
            eprintln!("note: this shows the file's testnet, and a run would be refused: {why}");
            return Ok(None);
        }
        if definition.is_given {
            return Ok(None);
        }
    }
    request.ensure_overrides_used(None)?;
    eprintln!("testnet {} is running, so its current spec is used", found.name());
    Ok(Some(current))
}

/// Returns the testnet with this name if it is running and does not belong to another `netsplit run`.
pub async fn started_by_user(target: &dyn Target, name: &str) -> Result<Option<Found>> {
    Ok(target.get(name).await?.filter(|found| found.is_alive() && !found.belongs_to_run))
}

#[cfg(test)]
mod tests {
    use netsplit_spec::{Document, crd};

    use super::*;

    fn testnet(group: &str, more: &str) -> Testnet {
        let text = format!(
            "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: t}}, spec: {{blockTime: 1s, \
             nodes: [{{name: v, count: 4, {group}}}], {more}}}}}"
        );
        let Document::Testnet(testnet) = netsplit_spec::parse(&text, "t.yaml").unwrap().remove(0) else {
            panic!("it is a testnet")
        };
        testnet
    }

    #[test]
    fn a_run_applies_only_the_links_and_the_rate_of_a_given_file() {
        let on_machine = testnet("", "");
        let on_kubernetes = crd::Testnet::of(&on_machine).unwrap().running().unwrap();
        for current in [on_machine, on_kubernetes] {
            let refusal = |is_given, group, more| {
                let described = Described { file: "t.yaml".to_owned(), testnet: testnet(group, more) };
                Definition { described, is_given }.ensure_matches(&current, "netsplit").err()
            };
            assert!(refusal(true, "", "").is_none() && refusal(false, "", "").is_none());
            for more in ["links: {latency: 60ms}", "load: {transfersPerSecond: 5}"] {
                assert!(refusal(true, "", more).is_none() && refusal(false, "", more).is_some(), "{more}");
            }
            for (group, more, field) in [
                ("env: {LOG: debug}", "links: {latency: 60ms}", "nodes.v.env.LOG"),
                ("image: other", "", "nodes.v.image"),
                ("", "topology: ring", "topology"),
                // These replace the pods on Kubernetes.
                ("", "nodeSelector: {disk: ssd}", "nodeSelector.disk"),
                ("", "faults: off", "faults"),
                ("", "storage: 1Gi", "storage"),
            ] {
                let Usage(why) = refusal(true, group, more).unwrap();
                assert!(why.contains(&format!("differs from t.yaml: {field} (")), "{why}");
            }
        }
    }
}
