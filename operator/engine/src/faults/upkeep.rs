//! The loop that keeps the table of faults in force: it heals, renews leases, and reads evidence.

use std::{sync::Arc, time::Duration};

use netsplit_backend::Observed;
use netsplit_observe::NodeView;
use tokio::time::Instant;

use super::{Entries, Fault, FaultTable, RENEWALS, evidence::judge_cuts, nodes::judge_nodes};
use crate::unix_ms;

/// How often due faults are healed and evidence is read, while there are faults.
const TICK: Duration = Duration::from_millis(100);
/// How often links are measured while there are no faults.
const CALM_TICK: Duration = Duration::from_secs(1);
/// The pause after measuring the links is this multiple of the time that the measurement took, up to
/// [`CALM_TICK`]. Measuring very many links is slow.
const MEASURE_REST: u32 = 9;

impl FaultTable {
    /// Asks for a measurement of the links at the next tick, even if there is no fault. This never waits, so the
    /// request is lost while the table is locked.
    pub(crate) fn measure_links_soon(&self) {
        if let Ok(mut entries) = self.entries.try_lock() {
            entries.are_links_awaited = true;
        }
    }

    /// Heals due faults, renews leases and reads evidence for as long as the testnet runs.
    pub async fn keep(self: Arc<Self>) {
        let Some(observer) = self.observer.get().cloned() else { return };
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut renewed = Instant::now();
        let mut measure_from = Instant::now();
        let mut was_measured = true;
        loop {
            tick.tick().await;
            let (active, shaped, generation) = {
                let mut entries = self.entries.lock().await;
                let is_calm = entries.active.is_empty()
                    && entries.healed.iter().all(Fault::is_open)
                    && entries.given.is_empty();
                let is_awaited = std::mem::take(&mut entries.are_links_awaited);
                let is_due = || is_awaited || entries.links_at.is_none_or(|at| at.elapsed() >= CALM_TICK);
                if is_calm && !(entries.shaped && is_due()) {
                    continue;
                }
                self.heal_due(&mut entries).await;
                let advanced: Vec<bool> =
                    entries.active.iter_mut().map(|fault| fault.advance_ramp(unix_ms())).collect();
                if advanced.contains(&true)
                    && let Err(error) = self.apply_all(&mut entries).await
                {
                    tracing::error!(%error, "cannot apply the next step of a ramp");
                }
                let may_exit = entries.healed.iter().any(|fault| !fault.aftermath.is_over());
                (!entries.active.is_empty() || may_exit, entries.shaped, entries.generation)
            };
            // The lock is free during these calls, since the backend may be slow.
            if active && renewed.elapsed() >= self.lease / RENEWALS {
                renewed = Instant::now();
                if let Err(error) = self.backend.renew().await {
                    tracing::error!(%error, "cannot renew the leases");
                }
            }
            if self.has_only_faults_of_links().await {
                self.take(self.backend.observe_cuts().await, generation, &[]).await;
            } else {
                self.take(self.backend.observe().await, generation, &observer.nodes()).await;
            }
            let started = Instant::now();
            if shaped && started >= measure_from {
                let measured = self.backend.links().await;
                // Warn only once, because a lost machine stays unreachable for minutes.
                if let (true, Err(error)) = (was_measured, &measured) {
                    tracing::warn!(%error, "cannot measure the links");
                }
                was_measured = measured.is_ok();
                match measured {
                    Ok(seen) => {
                        let mut entries = self.entries.lock().await;
                        self.heal_due(&mut entries).await;
                        if entries.generation == generation {
                            self.judge_links(&mut entries, seen).await;
                        }
                    }
                    Err(error) => self.cannot_measure(&error),
                }
                measure_from = Instant::now() + rest_after(started.elapsed());
            }
        }
    }

    async fn has_only_faults_of_links(&self) -> bool {
        let entries = self.entries.lock().await;
        let is_of_links = |fault: &Fault| fault.effect.cut().is_some() || fault.effect.link().is_some();
        entries.given.is_empty() && entries.active.iter().chain(&entries.healed).all(is_of_links)
    }

    /// Heals the faults that are due. Call this before judging evidence, too, so that a fault that has ended
    /// by itself on time does not count as violated.
    async fn heal_due(&self, entries: &mut Entries) {
        let now = Instant::now();
        let is_due = |fault: &Fault| fault.applied_at_ms.and(fault.until).is_some_and(|(at, _)| at <= now);
        if let Err(error) = self.remove(entries, is_due).await {
            tracing::error!(%error, "cannot heal a fault that is due; it expires with its lease");
        }
    }

    /// Judges the faults by an observation that began in `generation`. If the desired state has changed
    /// since, the observation's data about nodes is outdated and is ignored.
    async fn take(&self, observed: Observed, generation: u64, views: &[NodeView]) {
        let Observed { cuts, nodes, settings } = observed;
        let mut entries = self.entries.lock().await;
        self.heal_due(&mut entries).await;
        let mut expired = match cuts {
            Ok(all) => judge_cuts(&mut entries, all),
            Err(error) => {
                tracing::warn!(%error, "cannot observe the cuts");
                Vec::new()
            }
        };
        match (nodes, settings) {
            (Ok(nodes), Ok(settings)) if entries.generation == generation => {
                expired.extend(judge_nodes(&mut entries, &nodes, views));
                self.begin_after_shutdowns(&mut entries, &nodes, views).await;
                expired.extend(self.judge_settings(&mut entries, &settings, &nodes, views));
                self.release_after_failing_disks(&mut entries, &nodes, views).await;
                self.settle_settings(&mut entries).await;
            }
            (Err(error), _) | (_, Err(error)) => tracing::warn!(%error, "cannot observe the nodes"),
            (Ok(_), Ok(_)) => {}
        }
        // Remove expired faults, or the next change would silently apply them again.
        if !expired.is_empty()
            && let Err(error) = self.remove(&mut entries, |fault| expired.contains(&fault.id)).await
        {
            tracing::error!(%error, "cannot drop an expired fault");
        }
        self.publish(&entries);
    }
}

/// Returns the pause after a measurement of duration `took`. The pause is capped, because this process may
/// have been stopped during the measurement.
fn rest_after(took: Duration) -> Duration {
    took.saturating_mul(MEASURE_REST).min(CALM_TICK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_between_measurements_is_at_most_a_calm_tick() {
        assert_eq!(rest_after(Duration::from_millis(20)), Duration::from_millis(180));
        assert_eq!(rest_after(Duration::from_secs(18)), CALM_TICK);
    }
}
