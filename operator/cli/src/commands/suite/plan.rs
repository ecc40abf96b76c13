//! Finds the testnet of each experiment of a suite, and every problem, before the first one starts.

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
    overrides,
    problem::Usage,
    targets::{Found, Target},
};

/// An experiment that fits its testnet.
pub struct Job {
    pub request: Request,
    pub testnet: Testnet,
    pub ground: Ground,
    /// For when it begins.
    pub notes: Vec<String>,
}

/// What an experiment runs on. It is settled beforehand: one experiment must not find the testnet of another.
pub enum Ground {
    New,
    /// A user has started it. The file that describes it, if one was given, is applied first.
    Running(Option<Box<Described>>),
}

/// Problems in the order in which they were found, each once: many experiments may share one testnet.
pub struct Problems(Vec<String>);

impl Problems {
    /// Keeps the error of a check.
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

    /// Fails with all of them, if there is one.
    pub fn refuse(&self) -> Result<(), Usage> {
        match self.0.as_slice() {
            [] => Ok(()),
            [only] => Err(Usage(only.clone())),
            all => Err(Usage(format!("nothing was started:\n{}", all.join("\n")))),
        }
    }
}

/// A suite as far as files and running testnets tell.
pub struct Plan {
    /// Without those that have a problem.
    pub jobs: Vec<Job>,
    pub problems: Problems,
}

impl Plan {
    /// Without a target, no testnet is taken to run.
    pub async fn of(target: Option<&dyn Target>, args: &RunArgs, files: Files) -> Self {
        let mut problems = Problems(files.problems);
        problems.0.dedup();
        let mut jobs = Vec::new();
        for request in files.requests {
            let running = match target {
                // Without a directory for testnets none runs, and a dry run needs none.
                Some(target) if args.dry_run => {
                    apply::started_by_user(target, request.testnet()).await.ok().flatten()
                }
                Some(target) => {
                    match problems.note(apply::started_by_user(target, request.testnet()).await) {
                        Some(running) => running,
                        // A cluster that does not answer would keep each further experiment waiting.
                        None => break,
                    }
                }
                None => None,
            };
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

    /// Adds what the target would refuse at a start, such as a missing program.
    pub async fn check(&mut self, target: &dyn Target, args: &RunArgs) {
        // An experiment that does not fit its testnet has been reported.
        for job in self.jobs.iter().filter(|job| job.request.validate(&job.testnet).is_ok()) {
            self.problems.note(checks::ensure(&job.request.asked.experiment, &job.testnet, target.kind()));
        }
        let mut seen: Vec<&Testnet> = Vec::new();
        for job in self.jobs.iter().filter(|job| matches!(job.ground, Ground::New)) {
            let name = &job.testnet.name;
            if args.keep && (args.repeats() > 1 || seen.iter().any(|other| other.name == *name)) {
                self.problems.note(Err::<(), _>(Usage(format!(
                    "--keep would leave several testnets `{name}`: run one experiment of it, once, with --name"
                ))));
            }
            if !seen.contains(&&job.testnet) {
                self.problems.note(target.check(&job.testnet).await);
                seen.push(&job.testnet);
            }
        }
    }
}

impl Job {
    fn on_new(request: Request, named: &[Named]) -> Result<Self> {
        let Located { testnet, note } = request.locate(named)?;
        Ok(Self { request, testnet, ground: Ground::New, notes: note.into_iter().collect() })
    }

    async fn on_running(request: Request, found: &Found, args: &RunArgs) -> Result<Self> {
        let name = found.name();
        if args.repeats() > 1 {
            let why =
                format!("testnet `{name}` runs already, and each repeat needs a new one: take it down first");
            return Err(Usage(why).into());
        }
        let current = found.handle.current_spec().await?;
        let Some(given) = request.given()? else {
            overrides::ensure_none_for(&request.overrides, name)?;
            return Ok(Self { request, testnet: current, ground: Ground::Running(None), notes: Vec::new() });
        };
        let differences = changes::between(&current, &given.testnet);
        let obstacles: Vec<_> = differences.iter().filter(|one| one.takes == Takes::Genesis).collect();
        if !obstacles.is_empty() {
            return Err(Usage(format!(
                "testnet `{name}` runs already, and these differences of {} need a new chain: {}. Take it down first",
                given.file,
                changes::list(obstacles)
            ))
            .into());
        }
        let testnet = given.testnet.clone();
        Ok(Self { request, testnet, ground: Ground::Running(Some(Box::new(given))), notes: Vec::new() })
    }

    fn origins(&self) -> Vec<&Origin> {
        [vec![&self.request.asked.experiment.origin], overrides::origins(&self.testnet)].concat()
    }

    /// An override may be for some experiments of a suite only, so each of the others gets a note.
    fn note_missed_overrides(&mut self) {
        let missed = self.request.overrides.missed(&self.origins());
        let notes =
            missed.iter().map(|one| format!("note: --set {one} changes nothing here: no {}", one.needs()));
        self.notes.extend(notes);
    }
}
