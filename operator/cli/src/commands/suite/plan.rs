//! Finds the testnet of each experiment in a suite, and collects all problems before the first run starts.

use std::collections::BTreeSet;

use anyhow::Result;
use netsplit_spec::{Experiment, Origin, Testnet};

use crate::{
    admission::{Purpose, admit},
    checks,
    cli::RunArgs,
    commands::{
        apply::{self, Definition},
        request::{Files, Located, Named, Request},
    },
    overrides,
    problem::Usage,
    targets::{Found, Target},
};

/// An experiment of the suite, with the testnet that it runs on.
pub struct Job {
    pub request: Request,
    pub testnet: Testnet,
    pub source: TestnetSource,
    /// The notes to print when the job starts.
    pub notes: Vec<String>,
}

/// Whether an experiment runs on a new testnet or on a running one. This is decided in advance, so that an
/// experiment never picks up a testnet that another experiment started.
pub enum TestnetSource {
    New,
    /// A testnet that a user has started. A file may define it.
    Running(Option<Box<Definition>>),
}

/// The problems of a suite, in the order in which they were found. Duplicates are omitted, because many
/// experiments may share one testnet.
pub struct Problems(Vec<String>);

impl Problems {
    /// Records the error of a check, or returns its value if it succeeded.
    pub fn note<T>(&mut self, checked: Result<T, impl Into<anyhow::Error>>) -> Option<T> {
        let error: anyhow::Error = match checked {
            Ok(value) => return Some(value),
            Err(error) => error.into(),
        };
        let text = format!("{error:#}");
        if !self.0.contains(&text) && !self.0.contains(&error.root_cause().to_string()) {
            self.0.push(text);
        }
        None
    }

    /// Returns an error that lists all problems, if there are any.
    pub fn refuse(&self) -> Result<(), Usage> {
        match self.0.as_slice() {
            [] => Ok(()),
            [only] => Err(Usage(only.clone())),
            all => Err(Usage(format!("nothing was started:\n{}", all.join("\n")))),
        }
    }
}

/// A suite, as resolved from its files and the running testnets.
pub struct Plan {
    /// The jobs. An experiment whose testnet could not be determined has no job.
    pub jobs: Vec<Job>,
    pub problems: Problems,
}

impl Plan {
    /// Plans the suite. Without a target, assumes that no testnet is running.
    pub async fn of(target: Option<&dyn Target>, args: &RunArgs, files: Files) -> Self {
        let mut problems = Problems(files.problems);
        problems.0.dedup();
        let mut jobs = Vec::new();
        for request in files.requests {
            let running = match target {
                // Ignore errors: if the state directory is unusable then no testnet is running, and a dry run
                // does not need one.
                Some(target) if args.dry_run => {
                    apply::started_by_user(target, request.testnet()).await.ok().flatten()
                }
                Some(target) => {
                    match problems.note(apply::started_by_user(target, request.testnet()).await) {
                        Some(running) => running,
                        // Stop here, because an unresponsive cluster would make every further lookup wait
                        // too.
                        None => break,
                    }
                }
                None => None,
            };
            let job = match target.zip(running) {
                Some((target, found)) => {
                    Job::on_running(request, &files.testnets, target, &found, args).await
                }
                None => Job::on_new(request, &files.testnets),
            };
            let Some(job) = problems.note(job) else { continue };
            problems.note(job.request.validate(&job.testnet));
            jobs.push(job);
        }
        // An override may be meant for a file that could not be read.
        if problems.0.is_empty() {
            let origins: Vec<&Origin> = jobs.iter().flat_map(Job::origins).collect();
            problems.note(overrides::ensure_used(&args.set.overrides(), &origins));
        }
        for job in &mut jobs {
            job.note_missed_overrides();
        }
        Self { jobs, problems }
    }

    /// Adds the problems for which the target would reject a launch, such as a missing program.
    pub async fn check(&mut self, target: &dyn Target, args: &RunArgs) {
        let mut running = BTreeSet::new();
        let mut new: Vec<(&Testnet, Vec<Experiment>)> = Vec::new();
        for job in &self.jobs {
            let (experiment, name) = (&job.request.asked.experiment, &job.testnet.name);
            // An experiment that is invalid for its testnet has already been reported.
            let is_sound = job.request.validate(&job.testnet).is_ok()
                && self.problems.note(checks::ensure(&*target.rules(), experiment, &job.testnet)).is_some();
            match &job.source {
                TestnetSource::New => {
                    if args.keep && (args.repeats() > 1 || new.iter().any(|(other, _)| other.name == *name)) {
                        self.problems.note(Err::<(), _>(Usage(format!(
                            "--keep would leave several testnets `{name}`: select one experiment with --name, and \
                             run it only once"
                        ))));
                    }
                    let sound = is_sound.then(|| experiment.clone());
                    match new.iter_mut().find(|(other, _)| **other == job.testnet) {
                        Some((_, experiments)) => experiments.extend(sound),
                        None => new.push((&job.testnet, Vec::from_iter(sound))),
                    }
                }
                // Later experiments are checked in their turn, because an upgrade may change what the nodes run.
                TestnetSource::Running(definition) if is_sound && running.insert(name) => {
                    let Some(found) = self.problems.note(target.get(name).await).flatten() else { continue };
                    self.problems.note(
                        found.handle.ensure_same_software(&found.state, &job.testnet, experiment).await,
                    );
                    if let Some(definition) = definition {
                        self.problems.note(definition.ensure_not_upgraded(
                            &found,
                            experiment,
                            &target.command(),
                        ));
                    }
                }
                TestnetSource::Running(_) => {}
            }
        }
        for (testnet, experiments) in new {
            self.problems.note(admit(target, testnet.clone(), Purpose::Run(&experiments)).await);
        }
    }
}

impl Job {
    fn on_new(request: Request, named: &[Named]) -> Result<Self> {
        let Located { testnet, note } = request.locate(named)?;
        let testnet = request.reader.rules.resolve(testnet, None)?;
        Ok(Self { request, testnet, source: TestnetSource::New, notes: note.into_iter().collect() })
    }

    async fn on_running(
        request: Request,
        named: &[Named],
        target: &dyn Target,
        found: &Found,
        args: &RunArgs,
    ) -> Result<Self> {
        let name = found.name();
        if args.repeats() > 1 {
            let why =
                format!("testnet `{name}` runs already, and each repeat needs a new one: take it down first");
            return Err(Usage(why).into());
        }
        let current = found.handle.current_spec().await?;
        target.rules().ensure_same_choice(&current)?;
        let definition = Definition::find(&request, named, &current)?;
        let given = definition.as_ref().and_then(Definition::given).cloned();
        if given.is_none() {
            overrides::ensure_none_for(&request.reader.set, name)?;
        }
        definition
            .iter()
            .try_for_each(|definition| definition.ensure_matches(&current, &target.command()))?;
        let testnet = given.map_or_else(|| current.clone(), |given| given.inheriting(&current));
        Ok(Self {
            request,
            testnet,
            source: TestnetSource::Running(definition.map(Box::new)),
            notes: Vec::new(),
        })
    }

    fn origins(&self) -> Vec<&Origin> {
        [vec![&self.request.asked.experiment.origin], overrides::origins(&self.testnet)].concat()
    }

    /// Adds a note for each override that has no effect on this job. That is not an error, because an
    /// override may apply to only some experiments of a suite.
    fn note_missed_overrides(&mut self) {
        let missed = self.request.reader.set.missed(&self.origins());
        let notes =
            missed.iter().map(|one| format!("note: --set {one} changes nothing here: no {}", one.needs()));
        self.notes.extend(notes);
    }
}
