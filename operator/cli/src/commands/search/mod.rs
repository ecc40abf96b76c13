//! `netsplit explore` and `netsplit shrink`: build a [`Search`] from the command line, and run it.

mod driver;
mod measured;
mod setup;

use anyhow::{Context as _, Result};
use netsplit_explore::{Case, Generator, Kind, Limits, Search, Settings, Unproven, UpgradePath};
use netsplit_plan::experiment::ExitCode;
use netsplit_report::search::{Earlier, Folder};
use netsplit_spec::{Document, Experiment, Testnet, format_duration};
use serde_json::json;

use self::driver::Driver;
use super::request;
use crate::{
    checks,
    cli::{ExploreArgs, Place, ShrinkArgs},
    documents,
    images::{self, Need, choice},
    overrides,
    problem::Usage,
    targets::Target,
};

/// The highest rate of a testnet's `load`.
const MOST_LOAD: u64 = 1_000_000;

pub async fn explore(target: &dyn Target, args: &ExploreArgs) -> Result<ExitCode> {
    anyhow::ensure!(!args.lasts.0.is_zero(), Usage("--for is 0: write a time such as 10m".to_owned()));
    let Subject { testnet, settings, generator, experiments } =
        Subject::read(args)?.with_choice(args, target.kind())?;
    // Check the user's experiments here, because their errors can name a line of the file. Errors in a
    // generated experiment cannot.
    for experiment in experiments.iter().filter(|one| Generator::checks_in(one).next().is_some()) {
        checks::ensure(experiment, &testnet.started_for(experiment), target.kind())?;
    }
    let unavailable = unavailable_kinds(target, &generator, &testnet).await?;
    let folder = Folder::open(&args.report, json!({ "testnet": testnet, "settings": settings }))?;
    let mut search = resumed(&folder)?.unwrap_or_default();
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
    let driver = Driver {
        target,
        args: &args.common,
        title: format!("explore {}", testnet.name),
        file: documents::name(&args.path),
        warning: choice::warn(&testnet, target.kind()),
        testnet,
        generator: Some(&generator),
        seed: Some(settings.seed),
        limits: Limits { time: args.lasts.0, jobs: args.jobs.into() },
        folder,
    };
    driver.run(search).await
}

/// Checks that the testnet can run here. Returns the default kinds that cannot, each with the reason.
async fn unavailable_kinds(
    target: &dyn Target,
    generator: &Generator,
    testnet: &Testnet,
) -> Result<Vec<(Kind, String)>> {
    let is_optional = generator.can_do_without_unprovable_kinds();
    let mut unavailable = Vec::new();
    match target.check(&generator.testnet_for_all_kinds()).await {
        Err(error) if is_optional => {
            target.check(testnet).await?;
            let kinds = generator.kinds().iter().filter(|kind| generator.intercepts(**kind));
            unavailable.extend(kinds.map(|kind| (*kind, format!("{error:#}"))));
        }
        checked => checked?,
    }
    let upgrades = async {
        for example in generator.upgrade_examples() {
            checks::ensure(&example, testnet, target.kind())?;
            images::prepare(testnet, Need::Upgrades(&example), None).await?;
        }
        anyhow::Ok(())
    };
    match upgrades.await {
        Err(error) if is_optional => unavailable.push((Kind::Upgrade, format!("{error:#}"))),
        checked => checked?,
    }
    Ok(unavailable)
}

pub async fn shrink(target: &dyn Target, args: &ShrinkArgs) -> Result<ExitCode> {
    let request = request::one(&args.experiment, &args.common.set.overrides())?;
    let testnet = request.find_testnet()?;
    request.validate(&testnet)?;
    let experiment = request.asked.experiment;
    let testnet = choice::for_new(testnet, &[&experiment], target.kind())?;
    checks::ensure(&experiment, &testnet, target.kind())?;
    target.check(&testnet).await?;
    images::prepare(&testnet, Need::Upgrades(&experiment), None).await?;
    let folder = Folder::open(&args.report, json!({ "testnet": testnet, "experiment": experiment }))?;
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
        _ => Search::shrinking(Case { experiment, load: None }),
    };
    let driver = Driver {
        target,
        args: &args.common,
        title,
        file: request.asked.file,
        warning: choice::warn(&testnet, target.kind()),
        testnet,
        generator: None,
        seed: None,
        limits: Limits { time: args.lasts.0, jobs: 1 },
        folder,
    };
    driver.run(search).await
}

/// Prints the first experiments as a file that `netsplit run` accepts as a suite. Storms have the same load
/// as the other runs, because no load has been measured for them.
pub fn dry_run(args: &ExploreArgs) -> Result<()> {
    let Subject { testnet, generator, .. } = Subject::read(args)?;
    let count = args.dry_run.unwrap_or(1) as usize;
    let cases: Vec<Case> = generator.preview(None).take(count).map(|drawn| drawn.case).collect();
    let testnet =
        cases.first().map(|case| Testnet { interpose: testnet.interpose, ..case.testnet(&testnet) });
    let experiments: Vec<Experiment> = cases.into_iter().map(|case| case.experiment).collect();
    print!("{}", netsplit_report::yaml_of(testnet.as_ref(), &experiments)?);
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

/// The testnet and the settings that `explore` searches with.
struct Subject {
    testnet: Testnet,
    settings: Settings,
    generator: Generator,
    /// The experiments in the file that run on this testnet.
    experiments: Vec<Experiment>,
}

impl Subject {
    /// Decides for the whole search whether it runs in images. Upgrades that the search can do without have no say.
    fn with_choice(self, args: &ExploreArgs, place: Place) -> Result<Self> {
        let is_optional = self.generator.can_do_without_unprovable_kinds();
        let upgrades: Vec<Experiment> = self.generator.upgrade_examples().filter(|_| !is_optional).collect();
        let checked = self.experiments.iter().filter(|one| Generator::checks_in(one).next().is_some());
        let experiments: Vec<&Experiment> = checked.chain(&upgrades).collect();
        let testnet = choice::for_new(self.testnet, &experiments, place)?;
        // The generator has a copy of the testnet, and the upgrade between two groups depends on the decision.
        Self::new(args, testnet, self.experiments)
    }

    fn read(args: &ExploreArgs) -> Result<Self> {
        let set = args.common.set.overrides();
        let all = documents::read(&args.path, &set)?;
        let testnet = documents::testnet(all.clone(), &documents::name(&args.path), args.name.as_deref())?;
        let own = |document| match document {
            Document::Experiment(experiment) if experiment.testnet == testnet.name => Some(experiment),
            _ => None,
        };
        let experiments: Vec<Experiment> = all.into_iter().filter_map(own).collect();
        overrides::ensure_used(&set, &overrides::origins(&testnet))?;
        Self::new(args, testnet, experiments)
    }

    fn new(args: &ExploreArgs, testnet: Testnet, experiments: Vec<Experiment>) -> Result<Self> {
        let mut checks = Vec::new();
        for check in experiments.iter().flat_map(Generator::checks_in) {
            if !checks.contains(check) {
                checks.push(check.clone());
            }
        }
        if args.load.is_some_and(|rate| !(1..=MOST_LOAD).contains(&rate.0)) {
            return Err(Usage(format!("--load must be from 1/s to {MOST_LOAD}/s")).into());
        }
        let mut kinds = args.kinds.clone();
        kinds.sort();
        kinds.dedup();
        let settings = Settings {
            seed: args.seed.unwrap_or_else(|| testnet.seed()),
            kinds,
            shortest: args.lengths.map(|lengths| lengths.shortest.0),
            longest: args.lengths.map(|lengths| lengths.longest.0),
            recover: args.recover.map(|recover| recover.0),
            storm_load: args.load.map(|rate| rate.0 as u32),
            checks,
            folder: experiments.iter().find_map(|experiment| experiment.folder.clone()),
            upgrades: UpgradePath::all(&testnet, &experiments),
        };
        let generator =
            Generator::new(&testnet, settings.clone()).map_err(|refusal| Usage(refusal.to_string()));
        let generator = generator.with_context(|| format!("cannot explore {}", testnet.name))?;
        Ok(Self { testnet, settings, generator, experiments })
    }
}
