//! Manual faults. The caller waits until the fault is proven, and later until its heal is proven.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::timeout;

use super::{Fault, FaultTable, Shape, USER};

/// The longest wait for the proof of a fault or of its heal.
const PROOF_DEADLINE: Duration = Duration::from_secs(5);

impl FaultTable {
    /// Applies a manual fault and waits for its proof. The fault is healed if it cannot be proven.
    pub async fn add_by_hand(&self, shape: Shape, lasts: Option<Duration>) -> Result<Fault> {
        let deadline = PROOF_DEADLINE + shape.probe_time();
        let id = self.add(shape, lasts).await?;
        let proven = self.until_proven(|fault| fault.id == id, deadline).await;
        if proven.is_err() {
            self.heal(|fault| fault.id == id).await?;
        }
        proven.map_err(|why| why.context("the fault could not be proven, so it was healed"))
    }

    /// Heals the manual faults that `which` selects, and waits until their heals are confirmed.
    pub async fn heal_by_hand(&self, which: impl Fn(&Shape) -> bool) -> Result<Vec<Fault>> {
        let healed =
            self.heal(|fault| fault.owner == USER && fault.shape.as_ref().is_some_and(&which)).await?;
        self.until_open(|fault| healed.iter().any(|one| one.id == fault.id), PROOF_DEADLINE).await?;
        Ok(healed)
    }

    /// Waits for the proof of the fault that `which` selects. If the proof fails, the error contains the
    /// fault's evidence.
    pub async fn until_proven(&self, which: impl Fn(&Fault) -> bool, deadline: Duration) -> Result<Fault> {
        let mut seen = self.watch();
        let is_judged = |fault: &Fault| which(fault) && (fault.is_proven() || !fault.violations.is_empty());
        let in_time = timeout(deadline, seen.wait_for(|all| all.iter().any(is_judged))).await.is_ok();
        match seen.borrow().iter().find(|fault| which(fault)) {
            Some(fault) if in_time && fault.is_proven() => Ok(fault.clone()),
            Some(fault) => bail!(fault.evidence_text()),
            None => bail!("it was not applied within {} s", deadline.as_secs()),
        }
    }

    /// Waits until the end of every fault that `which` selects is confirmed.
    pub async fn until_open(&self, which: impl Fn(&Fault) -> bool, deadline: Duration) -> Result<()> {
        let are_open = |all: &Vec<Fault>| all.iter().filter(|fault| which(fault)).all(Fault::is_open);
        if timeout(deadline, self.watch().wait_for(are_open)).await.is_err() {
            bail!("the faults were removed, but some links or nodes were not confirmed to work again");
        }
        Ok(())
    }
}
