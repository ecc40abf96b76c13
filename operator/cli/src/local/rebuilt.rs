//! Detects programs and scripts that have changed on disk since their nodes started, or that are now found elsewhere.

use std::{
    collections::BTreeSet,
    fs::File,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use netsplit_backend_local::{LocalConfig, digest};
use netsplit_host::paths::TestnetDir;
use netsplit_plan::plan_testnet;
use netsplit_proto::control::Node;
use netsplit_spec::{Experiment, FaultKind, Testnet};
use netsplit_supervisor::{programs, upgrades};

use crate::problem::Usage;

/// Fails if a program or script has changed since the nodes started. The user would otherwise mistake a
/// verdict about the running nodes for a verdict about the new build.
pub fn ensure_programs_unchanged(experiment: &Experiment, testnet: &Testnet, nodes: &[Node]) -> Result<()> {
    if nodes.iter().flat_map(files_of).next().is_none() {
        return Ok(());
    }
    let has_upgrades = experiment.upgrades().next().is_some();
    let upgraded = if has_upgrades { Upgraded::by(experiment, testnet)? } else { Upgraded::default() };
    for (file, running) in files_to_check(nodes, &upgraded) {
        match File::open(file).and_then(digest) {
            Ok(on_disk) if on_disk == *running => {}
            Ok(_) => bail!(Usage(format!(
                "{file} has changed since the nodes started, so the verdict would be about the old one: \
                 to use the new one, run `netsplit stop` and `netsplit start`, or add an `upgrade` fault"
            ))),
            Err(error) => bail!(Usage(format!(
                "cannot read {file} ({error}), so the verdict might be about an old version of it: restore that \
                 file, or run `netsplit stop` and `netsplit up` to start the nodes anew"
            ))),
        }
    }
    Ok(())
}

/// Fails if this command's `PATH` or variables select another build of a program than the testnet's did. A command
/// that finds none has selected nothing.
pub fn ensure_same_lookup(name: &str, testnet: &Testnet) -> Result<()> {
    let recorded = programs::recorded(&TestnetDir::of(name)?)?;
    let config = LocalConfig::new(PathBuf::new())?;
    let digest_of = |file: &Path| {
        File::open(file).and_then(digest).with_context(|| format!("cannot read {}", file.display()))
    };
    for program in crate::chains::programs(testnet)? {
        let Some((old, new)) = recorded.get(&program.name).zip(programs::find(&program, &config).ok()) else {
            continue;
        };
        if *old != new && (!old.exists() || digest_of(old)? != digest_of(&new)?) {
            bail!(Usage(format!(
                "`{}` is now {}, but testnet `{name}` was started with {}, so the verdict would be about that one: to \
                 use the new one, run `netsplit stop` and `netsplit start`",
                program.name,
                new.display(),
                old.display()
            )));
        }
    }
    Ok(())
}

/// Returns the paths of a node's local programs, scripts and overlay files, with the digests that they had when
/// the node started.
fn files_of(node: &Node) -> impl Iterator<Item = (&String, &String)> {
    let is_local = node.image.is_empty() && node.program.starts_with('/') && !node.digest.is_empty();
    is_local.then_some((&node.program, &node.digest)).into_iter().chain(&node.files)
}

/// Returns the files that must be unchanged, with their digests. A file is expected to be outdated on a node
/// that the experiment upgrades, and also on the other nodes if an upgrade starts the file's new build.
fn files_to_check<'a>(nodes: &'a [Node], upgraded: &Upgraded) -> BTreeSet<(&'a String, &'a String)> {
    let (restarted, kept): (Vec<&Node>, Vec<&Node>) =
        nodes.iter().partition(|node| upgraded.nodes.contains(&node.name));
    let is_started_anew = |file: &String| {
        upgraded.programs.contains(Path::new(file))
            || restarted.iter().any(|node| node.files.contains_key(file))
    };
    kept.into_iter().flat_map(files_of).filter(|(file, _)| !is_started_anew(file)).collect()
}

/// The nodes and programs that an experiment's upgrades affect.
#[derive(Default)]
struct Upgraded {
    nodes: BTreeSet<String>,
    /// The programs that the upgraded nodes will start.
    programs: BTreeSet<PathBuf>,
}

impl Upgraded {
    fn by(experiment: &Experiment, testnet: &Testnet) -> Result<Self> {
        let plan = plan_testnet(testnet);
        let mut upgraded = Self::default();
        // An upgrade that names no program uses the program of the node's group. `None` stands for the
        // chain's own program.
        let mut default_programs = BTreeSet::new();
        for fault in upgrades::validate(experiment, testnet)?.faults {
            let FaultKind::Upgrade { upgrade, process, to, .. } = fault.kind else { continue };
            let nodes = upgrade.iter().map(|index| &plan.nodes[*index]);
            if testnet.in_images {
                // Only this kind of upgrade copies the files of an overlay anew.
                if process.is_none() && to.image.is_none() {
                    upgraded.nodes.extend(nodes.map(|node| node.name.clone()));
                }
                continue;
            }
            // If one process gets another program, the rest of the node keeps running its files.
            if process.is_none() || to.program.is_none() {
                upgraded.nodes.extend(nodes.clone().map(|node| node.name.clone()));
            }
            if let Some(program) = to.program {
                upgraded.programs.insert(program.into());
            } else if process.is_none_or(|name| name == netsplit_spec::MAIN_PROCESS) {
                default_programs.extend(nodes.map(|node| node.software.program.as_ref()));
            }
        }
        for program in crate::chains::programs(testnet)? {
            let mut named = plan.nodes.iter().filter_map(|node| node.software.program.as_ref());
            if default_programs.contains(&named.find(|name| **name == program.name)) {
                // If the program is missing, its nodes are still checked.
                upgraded.programs.extend(programs::find(&program, &LocalConfig::new(PathBuf::new())?).ok());
            }
        }
        Ok(upgraded)
    }
}

#[cfg(test)]
mod tests {
    use netsplit_spec::Document;

    use super::*;

    #[test]
    fn a_program_that_cannot_be_compared_is_refused_even_without_expectations() {
        let text = "{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {name: t}, spec: {blockTime: 1s, \
                    nodes: [{name: v}]}}\n---\n{apiVersion: netsplit.dev/v1alpha1, kind: Experiment, \
                    metadata: {name: e}, spec: {testnet: t, faults: [{at: 1s, for: 1s, kill: [v]}]}}";
        let documents = netsplit_spec::parse(text, "t.yaml").unwrap();
        let [Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else {
            panic!("{documents:?}")
        };
        let node =
            Node { program: "/no/such/program".to_owned(), digest: "old".to_owned(), ..Node::default() };
        let error = ensure_programs_unchanged(experiment, testnet, &[node]).unwrap_err();
        assert!(error.is::<Usage>() && error.to_string().starts_with("cannot read /no/such"), "{error}");
    }

    #[test]
    fn scripts_and_sidecars_are_checked_unless_an_upgrade_starts_them_anew() {
        let node = |name: &str, files: &[&str]| Node {
            name: name.to_owned(),
            program: "/python".to_owned(),
            digest: "old".to_owned(),
            files: files.iter().map(|file| ((*file).to_owned(), "old".to_owned())).collect(),
            ..Node::default()
        };
        let nodes = [node("a", &["/app.py"]), node("b", &["/app.py", "/sidecar"])];
        let checked = |upgraded: &Upgraded| -> Vec<String> {
            files_to_check(&nodes, upgraded).into_iter().map(|(file, _)| file.clone()).collect()
        };
        assert_eq!(checked(&Upgraded::default()), ["/app.py", "/python", "/sidecar"]);
        let first = Upgraded { nodes: ["a".to_owned()].into(), programs: [PathBuf::from("/python")].into() };
        assert_eq!(checked(&first), ["/sidecar"]);
    }
}
