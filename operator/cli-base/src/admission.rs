//! The only way from a user's testnet to a new running one: [`admit`] resolves and checks it, and returns the value
//! that launches it.

use anyhow::Result;
use async_trait::async_trait;
use netsplit_control::options::Observe;
use netsplit_host::Usage;
use netsplit_spec::{Experiment, Testnet};

use crate::{
    checks,
    rules::Rules,
    shutdown::Interrupt,
    targets::{Launched, Target},
};

/// Why a testnet is started.
#[derive(Clone, Copy, Debug)]
pub enum Purpose<'a> {
    /// For one command, which may run these experiments on it. It never replaces another testnet: if its name is in
    /// use, the target refuses it, or chooses another name and prints that.
    Run(&'a [Experiment]),
    Up(Up),
}

/// The options of `netsplit up`. A testnet of that name resumes with its data, unless `fresh` is set.
#[derive(Clone, Copy, Debug)]
pub struct Up {
    pub fresh: bool,
    pub observe: Observe,
}

impl<'a> Purpose<'a> {
    pub fn run(experiment: &'a Experiment) -> Self {
        Self::Run(std::slice::from_ref(experiment))
    }

    pub fn experiments(self) -> &'a [Experiment] {
        match self {
            Self::Run(experiments) => experiments,
            Self::Up(_) => &[],
        }
    }
}

/// A user's testnet, and what a target makes of it.
#[derive(Debug)]
pub struct Resolved {
    /// The testnet as its file defines it.
    pub document: Testnet,
    /// The spec of the testnet whose data it resumes with.
    pub kept: Option<Testnet>,
    /// The testnet as it is stored and planned.
    pub testnet: Testnet,
}

impl Resolved {
    pub fn new(rules: &dyn Rules, document: Testnet, kept: Option<Testnet>) -> Result<Self, Usage> {
        let testnet = rules.resolve(document.clone(), kept.as_ref())?;
        Ok(Self { document, kept, testnet })
    }
}

/// A testnet that has passed all checks which are possible before anything is started or removed.
#[allow(missing_debug_implementations, reason = "a launcher has nothing to show")]
pub struct Admitted {
    testnet: Box<Testnet>,
    launcher: Box<dyn Launcher>,
}

/// What a target has prepared for one testnet, such as its images.
#[async_trait(?Send)]
pub trait Launcher {
    /// See [`Admitted::launch`].
    async fn launch(self: Box<Self>, own: bool, interrupt: &Interrupt) -> Result<Launched>;
}

/// Resolves and checks a testnet, and fetches its images. It starts and removes nothing, so it may be cancelled, and
/// its result may be dropped.
pub async fn admit(target: &dyn Target, document: Testnet, purpose: Purpose<'_>) -> Result<Admitted> {
    Candidate::new(target, document, purpose)?.admit().await
}

/// A testnet halfway through [`admit`]: its files have no errors, but the target has not been asked yet, which may
/// take as long as a pull.
#[allow(missing_debug_implementations, reason = "a target has nothing to show")]
pub struct Candidate<'a> {
    target: &'a dyn Target,
    resolved: Box<Resolved>,
    purpose: Purpose<'a>,
}

impl<'a> Candidate<'a> {
    pub fn new(target: &'a dyn Target, document: Testnet, purpose: Purpose<'a>) -> Result<Self, Usage> {
        let rules = target.rules();
        let resumes = matches!(purpose, Purpose::Up(Up { fresh: false, .. }));
        let kept = if resumes { target.kept_spec(&document.name) } else { None };
        let resolved = Box::new(Resolved::new(&*rules, document, kept)?);
        for experiment in purpose.experiments() {
            netsplit_spec::validate(experiment, &resolved.testnet)
                .map_err(|problems| Usage(problems.to_string()))?;
            checks::ensure(&*rules, experiment, &resolved.testnet)?;
        }
        Ok(Self { target, resolved, purpose })
    }

    /// See [`Resolved::testnet`].
    pub fn testnet(&self) -> &Testnet {
        &self.resolved.testnet
    }

    pub async fn admit(self) -> Result<Admitted> {
        let testnet = Box::new(self.testnet().clone());
        Ok(Admitted { testnet, launcher: self.target.prepare(*self.resolved, self.purpose).await? })
    }
}

impl Admitted {
    /// See [`Resolved::testnet`].
    pub fn testnet(&self) -> &Testnet {
        &self.testnet
    }

    /// Starts the testnet. If `own` is set and the target supports it, the testnet stops when the returned states are
    /// dropped.
    ///
    /// A signal causes an [`Interrupted`](crate::shutdown::Interrupted) error only while nothing has been
    /// started. A later signal is left to the caller, which receives the testnet and can stop it.
    pub async fn launch(self, own: bool, interrupt: &Interrupt) -> Result<Launched> {
        self.launcher.launch(own, interrupt).await
    }
}
