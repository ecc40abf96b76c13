//! Finds the testnet of each experiment in a suite, and collects all problems before the first run starts.

use std::collections::BTreeMap;

use anyhow::Result;
use netsplit_engine::changes::{self, Takes};
use netsplit_spec::{Origin, Testnet};

use crate::{
    checks,
    cli::RunArgs,
    commands::{
        apply,
        request::{Described, Files, Located, Named, Request},
    },
    images::{self, Need, choice},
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
    /// A testnet that a user has started. If a file defines it, that file is applied first.
    Running(Option<Box<Described>>),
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
            if let Some((target, found)) = target.zip(running.as_ref()) {
                problems.note(apply::ensure_same_images(target, found).await);
            }
            let job = match running {
                Some(found) => Job::on_running(request, &found, args).await,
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
        self.choose_images(target);
        // Skip the experiments that are invalid for their testnet, which have already been reported.
        for job in self.jobs.iter().filter(|job| job.request.validate(&job.testnet).is_ok()) {
            let experiment = &job.request.asked.experiment;
            let is_sound =
                self.problems.note(checks::ensure(experiment, &job.testnet, target.kind())).is_some();
            // A running testnet has its own pins, which are used when its turn comes.
            if is_sound && matches!(job.source, TestnetSource::New) {
                self.problems.note(images::prepare(&job.testnet, Need::Upgrades(experiment), None).await);
            }
        }
        let mut seen: Vec<&Testnet> = Vec::new();
        for job in self.jobs.iter().filter(|job| matches!(job.source, TestnetSource::New)) {
            let name = &job.testnet.name;
            if args.keep && (args.repeats() > 1 || seen.iter().any(|other| other.name == *name)) {
                self.problems.note(Err::<(), _>(Usage(format!(
                    "--keep would leave several testnets `{name}`: select one experiment with --name, and \
                     run it only once"
                ))));
            }
            if !seen.contains(&&job.testnet) {
                self.problems.note(target.check(&job.testnet).await);
                seen.push(&job.testnet);
            }
        }
    }

    /// Decides whether each new testnet runs in its images. The decision is the same for all of its experiments.
    fn choose_images(&mut self, target: &dyn Target) {
        let mut by_definition: BTreeMap<(String, String), Vec<&mut Job>> = BTreeMap::new();
        for job in self.jobs.iter_mut().filter(|job| matches!(job.source, TestnetSource::New)) {
            let definition = (job.testnet.origin.file().to_owned(), job.testnet.name.clone());
            by_definition.entry(definition).or_default().push(job);
        }
        for jobs in by_definition.into_values() {
            let experiments: Vec<_> = jobs.iter().map(|job| &job.request.asked.experiment).collect();
            let chosen =
                self.problems.note(choice::for_new(jobs[0].testnet.clone(), &experiments, target.kind()));
            for job in jobs {
                job.testnet.in_images = chosen.as_ref().is_some_and(|chosen| chosen.in_images);
            }
        }
    }
}

impl Job {
    fn on_new(request: Request, named: &[Named]) -> Result<Self> {
        let Located { testnet, note } = request.locate(named)?;
        Ok(Self { request, testnet, source: TestnetSource::New, notes: note.into_iter().collect() })
    }

    async fn on_running(request: Request, found: &Found, args: &RunArgs) -> Result<Self> {
        let name = found.name();
        if args.repeats() > 1 {
            let why =
                format!("testnet `{name}` runs already, and each repeat needs a new one: take it down first");
            return Err(Usage(why).into());
        }
        let current = found.handle.current_spec().await?;
        let Some(given) = apply::given_for(&request, found).await? else {
            overrides::ensure_none_for(&request.overrides, name)?;
            return Ok(Self {
                request,
                testnet: current,
                source: TestnetSource::Running(None),
                notes: Vec::new(),
            });
        };
        let differences = crate::chains::differences(&current, &given.testnet)?;
        let obstacles: Vec<_> = differences.iter().filter(|one| one.takes == Takes::Genesis).collect();
        if !obstacles.is_empty() {
            return Err(Usage(format!(
                "testnet `{name}` runs already, and these changes in {} need a new \
                 chain: {}. Take it down first",
                given.file,
                changes::list(obstacles)
            ))
            .into());
        }
        let testnet = given.testnet.clone();
        Ok(Self {
            request,
            testnet,
            source: TestnetSource::Running(Some(Box::new(given))),
            notes: Vec::new(),
        })
    }

    fn origins(&self) -> Vec<&Origin> {
        [vec![&self.request.asked.experiment.origin], overrides::origins(&self.testnet)].concat()
    }

    /// Adds a note for each override that has no effect on this job. That is not an error, because an
    /// override may apply to only some experiments of a suite.
    fn note_missed_overrides(&mut self) {
        let missed = self.request.overrides.missed(&self.origins());
        let notes =
            missed.iter().map(|one| format!("note: --set {one} changes nothing here: no {}", one.needs()));
        self.notes.extend(notes);
    }
}
