//! What the reconciler knows about a followed testnet, and passes to the task that writes its status.

use std::sync::Arc;

use netsplit_backend_kubernetes::Versions;
use netsplit_spec::crd::{AcceptedSpec, TestnetStatus};
use tokio::time::Instant;

use super::{conditions, refusal::Refusal, validate::Valid};

/// The results of validating and applying a testnet.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The generation that was applied last.
    pub generation: Option<i64>,
    /// The newest generation that was read.
    pub newest_generation: Option<i64>,
    /// The reason why the newest generation was refused.
    pub refused: Option<Refusal>,
    /// The spec that the session follows.
    pub accepted: Arc<AcceptedSpec>,
    /// The stored size of the object's annotations.
    pub annotation_bytes: usize,
    /// The status that the object had when it was read last.
    pub stored: Arc<TestnetStatus>,
    /// The reason why the testnet's objects could not be applied.
    pub unapplied: Option<String>,
    pub applied: Option<Instant>,
    /// The versions of the applied objects.
    pub versions: Versions,
    /// Whether some groups are waiting until the pods of another group have been replaced.
    pub rolling: bool,
    /// The time at which the applied objects were last compared with those in the cluster.
    pub looked: Option<Instant>,
    /// The number of changes to the testnet's objects that the watches have reported.
    pub changes: u64,
    /// The value that `changes` had before the last comparison began.
    pub compared_changes: u64,
    /// Whether the testnet is paused, in which case nothing is applied.
    pub paused: bool,
    /// The object's mark of a manual load, and the time at which it last changed. A mark expires if it stays
    /// unchanged.
    pub mark: Option<(String, Instant)>,
    /// Whether the testnet allows faults.
    pub faults: bool,
    /// The reason why the namespace refuses link agents, if it does.
    pub links: Option<String>,
}

impl Facts {
    pub fn of(valid: &Valid) -> Self {
        Self {
            // Another operator may have applied it.
            generation: conditions::applied_before(&valid.status.conditions),
            newest_generation: valid.newest_generation,
            refused: valid.refused.clone(),
            accepted: Arc::clone(&valid.accepted),
            stored: Arc::new(valid.status.clone()),
            annotation_bytes: valid.annotation_bytes,
            faults: valid.spec.faults,
            paused: valid.is_paused,
            mark: valid.mark.clone().map(|mark| (mark, Instant::now())),
            ..Self::default()
        }
    }

    /// Returns whether the testnet's objects are about to be applied, or its pods are being replaced.
    pub fn is_changing(&self) -> bool {
        let is_untried = self.applied.is_none() && self.unapplied.is_none();
        !self.paused && (is_untried || self.rolling)
    }

    /// Copies the object's generation, refusal, status, pause flag and mark. Returns whether any of them
    /// changed.
    pub fn update(&mut self, valid: &Valid) -> bool {
        self.annotation_bytes = valid.annotation_bytes;
        let refused_before = std::mem::replace(&mut self.refused, valid.refused.clone());
        let generation_before = std::mem::replace(&mut self.newest_generation, valid.newest_generation);
        let was_paused = std::mem::replace(&mut self.paused, valid.is_paused);
        let is_other_status = *self.stored != valid.status;
        if is_other_status {
            self.stored = Arc::new(valid.status.clone());
        }
        let is_other_mark = self.mark.as_ref().map(|(mark, _)| mark) != valid.mark.as_ref();
        if is_other_mark {
            self.mark = valid.mark.clone().map(|mark| (mark, Instant::now()));
        }
        refused_before != self.refused
            || generation_before != self.newest_generation
            || was_paused != self.paused
            || is_other_status
            || is_other_mark
    }
}
