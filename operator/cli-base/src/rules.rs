//! What a kind of target accepts, and what it makes of a file.

use std::{path::Path, sync::Arc};

use netsplit_chain_api::Catalog;
use netsplit_host::Usage;
use netsplit_spec::{Declaration, Experiment, Problem, Runtime, Testnet, checks::Script};

/// The rules of a target. They need no testnet and resolve no image, so `validate` and dry runs apply them too.
pub trait Rules {
    fn catalog(&self) -> Catalog;

    /// Looks for a Chain that users have stored at the target. Returns `None` if the name needs no lookup.
    fn stored_chain(&self, _name: &str) -> Option<ChainLookup> {
        None
    }

    /// Decides what a file leaves open, such as whether the nodes run in images. `kept` is the spec of the testnet
    /// whose data it resumes with. Resolving the result again changes nothing.
    fn resolve(&self, document: Testnet, _kept: Option<&Testnet>) -> Result<Testnet, Usage> {
        Ok(document)
    }

    /// Returns the environment of a resolved testnet's programs.
    fn runtime(&self, testnet: &Testnet) -> Runtime;

    /// Returns why a testnet whose chain has no errors can run on no target of this kind.
    fn refusal(&self, _testnet: &Testnet) -> Option<String> {
        None
    }

    /// Checks the script in this field of a document whose file is in `folder`.
    fn script_error(&self, field: &str, script: &Script, folder: Option<&Path>) -> Option<FieldError>;

    /// Returns a problem for each upgrade whose `program` would run in place of its `image`.
    fn replaced_upgrades(&self, _experiment: &Experiment, _testnet: &Testnet) -> Vec<Problem> {
        Vec::new()
    }

    /// Fails if the program of an upgrade is missing.
    fn find_upgrades(&self, _experiment: &Experiment, _testnet: &Testnet) -> Result<(), Usage> {
        Ok(())
    }

    /// Fails if a running testnet runs the host's programs although this command would use its images, or the other
    /// way round.
    fn ensure_same_choice(&self, _running: &Testnet) -> Result<(), Usage> {
        Ok(())
    }

    /// Returns whether the user has chosen the host's programs over images that a run names. A command that repeats
    /// the run has to make the same choice.
    fn overrides_images(&self, _experiment: &Experiment, _testnet: &Testnet) -> bool {
        false
    }

    /// Returns a warning about a testnet for its report. It also prints it, unless this command has printed one.
    fn warn(&self, _testnet: &Testnet) -> Option<String> {
        None
    }
}

/// A mistake in a field of a document.
#[derive(Debug)]
pub struct FieldError {
    pub field: String,
    pub message: String,
}

/// The result of looking for a Chain. The texts are messages for the user.
#[derive(Clone, Debug)]
pub enum ChainLookup {
    Found(Arc<Declaration>),
    Invalid(String),
    Unavailable(String),
}
