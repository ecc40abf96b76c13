//! `netsplit explore` and `netsplit shrink`: build a [`Search`] from the command line, and run it.

mod driver;
mod kept;
mod measured;
mod setup;
mod subject;

use std::rc::Rc;

use anyhow::Result;
use netsplit_cli_base::rules::Rules;
use netsplit_explore::{Case, Generator, Kind, Limits, Search, Unproven};
use netsplit_plan::experiment::ExitCode;
use netsplit_report::search::{Earlier, Folder, Masks, known};
use netsplit_spec::{Testnet, format_duration};
use serde_json::json;

use self::{driver::Driver, subject::Subject};
use super::request;
use crate::{
    admission::{Purpose, admit},
    checks,
    cli::{ExploreArgs, ShrinkArgs},
    documents::{self, Reader},
    problem::Usage,
    targets::Target,
};

pub async fn explore(target: &dyn Target, args: &ExploreArgs) -> Result<ExitCode> {
    anyhow::ensure!(!args.lasts.0.is_zero(), Usage("--for is 0: write a time such as 10m".to_owned()));
    let known = args.known.as_ref().map(|file| known::read(file, &args.report)).transpose()?;
    let rules = target.rules();
    let mut subject = Subject::read(Rc::clone(&rules), args, Folder::subject_in(&args.report))?;
    // Check the user's experiments here, because their errors can name a line of the file. Errors in a
    // generated experiment cannot.
    for experiment in subject.experiments.iter().filter(|one| Generator::checks_in(one).next().is_some()) {
        checks::ensure(&*rules, experiment, &subject.testnet.started_for(experiment))?;
    }
    let mut warnings = Vec::from_iter(rules.warn(&subject.testnet));
    let mut warn = |warning: String| {
        eprintln!("warning: {warning}");
        warnings.push(warning);
    };
    if !args.no_vary && !subject.settings.varies {
        warn(format!(
            "the testnet is not varied, because the search in {} began without that: name another folder with --report",
            args.report.display()
        ));
    }
    if subject.settings.varies
        && let Err(error) = ensure_admitted(target, subject.generator.varied_example()).await
    {
        ensure_admitted(target, subject.testnet.clone()).await?;
        warn(format!("the testnet is not varied, because its Chain refuses that: {error:#}"));
        subject = subject.unvaried()?;
    }
    let Subject { settings, generator, .. } = &subject;
    for group in generator.customized_groups() {
        warn(format!(
            "the group `{group}` is not varied, because it has its own `args`, `env`, `files`, `patches` or \
             `sidecars`: set the parameters in the Chain's `vary` yourself, or pass --no-vary"
        ));
    }
    let testnet = generator.testnet().clone();
    let unavailable = unavailable_kinds(target, generator, &testnet).await?;
    let folder =
        Folder::open(&args.report, subject.identity(), Masks::of(&subject.testnet, &subject.experiments))?;
    let mut search = resumed(&folder)?.unwrap_or_default();
    search.accept(known.unwrap_or_default());
    if search.is_over() {
        search.go_on();
    }
    search.history.unproven.retain(|_, unproven| unproven.runs > 0);
    for (kind, why) in unavailable {
        eprintln!("`{kind}` is not tested: {why}");
        search.history.unproven.insert(kind, Unproven { runs: 0, why, dropped: true });
    }
    let usable = generator.kinds().iter().filter(|kind| !search.history.has_dropped(**kind));
    let kinds: Vec<&str> = usable.map(|kind| kind.as_str()).collect();
    eprintln!(
        "exploring {} for {} with seed {}: {}\neach run expects {}, no exit, recovery within {}{}",
        testnet.name,
        format_duration(args.lasts.0),
        settings.seed,
        kinds.join(", "),
        if generator.compares_nodes() { "agreement" } else { "no lost block" },
        format_duration(generator.recover(&search.history.pace)),
        match settings.checks.len() {
            0 => String::new(),
            count => format!(", and the checks in {} ({count})", documents::name(&args.path)),
        }
    );
    if let Some(names) = generator.chain_checks().reduce(|all, name| format!("{all}, {name}")) {
        eprintln!("the Chain's checks, which --skip-checks switches off: {names}");
    }
    if generator.varies() {
        let groups: Vec<&str> = testnet.nodes.iter().map(|group| group.name.as_str()).collect();
        eprintln!(
            "the search adds settings of its own, unless you pass --no-vary; its groups are {}",
            groups.join(", ")
        );
    }
    let driver = Driver {
        target,
        args: &args.common,
        title: format!("explore {}", testnet.name),
        file: documents::name(&args.path),
        warnings,
        testnet,
        generator: Some(generator),
        seed: Some(settings.seed),
        limits: Limits { time: args.lasts.0, jobs: args.jobs.into() },
        folder,
    };
    driver.run(search).await
}

async fn ensure_admitted(target: &dyn Target, testnet: Testnet) -> Result<()> {
    admit(target, testnet, Purpose::Run(&[])).await.map(drop)
}

/// Checks that the testnet can run here. Returns the default kinds that cannot, each with the reason.
async fn unavailable_kinds(
    target: &dyn Target,
    generator: &Generator,
    testnet: &Testnet,
) -> Result<Vec<(Kind, String)>> {
    let is_optional = generator.can_do_without_unprovable_kinds();
    let mut unavailable = Vec::new();
    match ensure_admitted(target, generator.testnet_for_all_kinds()).await {
        Err(error) if is_optional => {
            ensure_admitted(target, testnet.clone()).await?;
            let kinds = generator.kinds().iter().filter(|kind| generator.intercepts(**kind));
            unavailable.extend(kinds.map(|kind| (*kind, format!("{error:#}"))));
        }
        checked => checked?,
    }
    let upgrades = Vec::from_iter(generator.upgrade_examples());
    if upgrades.is_empty() {
        return Ok(unavailable);
    }
    match admit(target, testnet.clone(), Purpose::Run(&upgrades)).await.map(drop) {
        Err(error) if is_optional => unavailable.push((Kind::Upgrade, format!("{error:#}"))),
        checked => checked?,
    }
    Ok(unavailable)
}

pub async fn shrink(target: &dyn Target, args: &ShrinkArgs) -> Result<ExitCode> {
    let reader = Reader { rules: target.rules(), set: args.common.set.overrides() };
    let request = request::one(&args.experiment, &reader)?;
    let admitted = admit(target, request.find_testnet()?, Purpose::run(&request.asked.experiment)).await?;
    let (testnet, experiment) = (admitted.testnet().clone(), request.asked.experiment);
    let masks = Masks::of(&testnet, std::slice::from_ref(&experiment));
    let folder = Folder::open(&args.report, json!({ "testnet": testnet, "experiment": experiment }), masks)?;
    let title = format!("shrink {}", experiment.name);
    let search = match resumed(&folder)? {
        Some(search) if !search.is_over() => search,
        // The nodes' program may have been fixed since then, so the earlier finding is neither reported again
        // nor overwritten.
        Some(search) if !search.findings.is_empty() => {
            let place = folder.path().display();
            let text = format!(
                "{place} contains an earlier finding: remove it, or name another folder with --report"
            );
            return Err(Usage(text).into());
        }
        _ => Search::shrinking(Case::of(experiment)),
    };
    let driver = Driver {
        target,
        args: &args.common,
        title,
        file: request.asked.file,
        warnings: Vec::from_iter(reader.rules.warn(&testnet)),
        testnet,
        generator: None,
        seed: None,
        limits: Limits { time: args.lasts.0, jobs: 1 },
        folder,
    };
    driver.run(search).await
}

/// Prints the first experiments as a file that `netsplit run` accepts as a suite.
pub fn dry_run(rules: Rc<dyn Rules>, args: &ExploreArgs) -> Result<()> {
    if let Some(file) = &args.known {
        known::read(file, &args.report)?;
    }
    let (testnet, experiments) =
        Subject::read(rules, args, None)?.generator.suite(args.dry_run.unwrap_or(1) as usize);
    print!("{}", netsplit_report::yaml_of(Some(&testnet), &experiments)?);
    Ok(())
}

/// Returns the search that is saved in the directory, if there is one. Fails if it is a different search,
/// whose findings would be lost.
fn resumed(folder: &Folder) -> Result<Option<Search>, Usage> {
    match folder.earlier()? {
        Earlier::None => Ok(None),
        Earlier::Same(search) => Ok(Some(*search)),
        Earlier::Other => Err(Usage(format!(
            "{} contains a search with another file or other \
             options: remove it, or name another folder with --report",
            folder.path().display()
        ))),
    }
}
