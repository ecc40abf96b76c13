//! Checks that programs can start in their containers. Otherwise a node would exit at once, and its chain would
//! get the blame.

use std::cell::RefCell;

use anyhow::Result;
use netsplit_backend_local::{Container, TrialFailure, TriedProgram, try_container};
use netsplit_supervisor::images::{Pins, demands::Demand};

use crate::problem::Usage;

/// The trials that have passed in this command, which a search would otherwise repeat for every run.
#[derive(Default)]
pub(super) struct Trials(RefCell<Vec<(Container, Vec<TriedProgram>)>>);

impl Trials {
    /// Mounts each distinct container once, and checks the programs of all demands that use it.
    pub(super) async fn run(&self, demands: &[Demand], pins: &Pins) -> Result<()> {
        for (place, first) in demands.iter().enumerate() {
            if demands[..place].iter().any(|earlier| earlier.recipe == first.recipe) {
                continue;
            }
            let found = first.recipe.container(pins);
            let (container, _image) =
                found.map_err(|error| Usage(format!("{}: {error:#}", first.subject)))?;
            let sharing = demands.iter().filter(|demand| demand.recipe == first.recipe);
            let named =
                sharing.flat_map(|demand| demand.programs.iter().map(move |one| (demand, one.clone())));
            let (owners, programs): (Vec<&Demand>, Vec<TriedProgram>) = named.unzip();
            let trial = (container, programs);
            if self.0.borrow().contains(&trial) {
                continue;
            }
            let (owner, why) = match try_container(trial.0.clone(), trial.1.clone()).await {
                Ok(()) => {
                    self.0.borrow_mut().push(trial);
                    continue;
                }
                Err(TrialFailure::Machine(refusal)) => return Err(refusal.into()),
                Err(TrialFailure::Container(why)) => (first, why),
                Err(TrialFailure::Program { index, why }) => (owners[index], why),
            };
            return Err(Usage(format!("{} in the image {}: {why}", owner.subject, first.recipe.image)).into());
        }
        Ok(())
    }
}
