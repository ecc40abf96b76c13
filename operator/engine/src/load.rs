//! The testnet's load. One generator runs at a time, since two would use the same nonces.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use netsplit_chain_api::LoadSource;
use netsplit_load::{Finals, LoadConfig, LoadGenerator, LoadReport};
use netsplit_observe::{NodeView, Observer};
use netsplit_plan::experiment::{Accepted, State};
use netsplit_spec::NodeFault;
use parking_lot::Mutex as SyncMutex;
use tokio::sync::{Mutex, mpsc, watch};

use crate::Session;

/// How often a manual load reports its progress.
const REPORT_EVERY: Duration = Duration::from_millis(250);

/// The progress of a manual load.
#[derive(Clone, Debug)]
pub struct LoadProgress {
    pub report: LoadReport,
    /// Whether the load has ended, in which case the report is final.
    pub done: bool,
}

impl Session {
    /// Restarts the load if the chain has lost blocks by design, because its nonces and heights are from those
    /// blocks. `durability` does not look for their transactions any more.
    pub(crate) async fn forget_lost_blocks(&self) -> Result<()> {
        let Some(height) = self.observer().and_then(Observer::take_lost_height) else { return Ok(()) };
        self.load.finals.forget_from(height);
        self.load.restart_background().await
    }

    /// Tells the load which nodes a fault has ended, and so may have lost the transactions that they had accepted.
    pub(crate) async fn strand_transfers(&self, state: &State, views: &[NodeView]) {
        let Some(max_age_ms) = state.max_stranded_ms() else { return };
        let is_silent = |node: &&String| views.iter().any(|view| view.name == **node && !view.following);
        let mut nodes = Vec::new();
        for fault in self.faults.watch().borrow().iter().filter(|fault| fault.healed_at_ms.is_none()) {
            let Some(effect) = fault.effect.process() else { continue };
            // A node may keep running without its disk, or without one of its processes.
            let has_ended =
                |node: &&String| effect.what != NodeFault::Pause && (!effect.is_partial() || is_silent(node));
            nodes.extend(effect.nodes.iter().filter(has_ended).cloned());
        }
        if let Some(load) = self.load.background.lock().await.as_ref().filter(|_| !nodes.is_empty()) {
            load.generator.strand(&nodes, Duration::from_millis(max_age_ms));
        }
    }
}

struct Background {
    rate: u32,
    generator: LoadGenerator,
    /// See [`LoadReport::final_before_restart`].
    final_before_restart: Option<u64>,
}

pub struct LoadSlot {
    /// The source of transfers, or `None` for a chain that does not support load.
    source: Option<LoadSource>,
    time_to_finality: Duration,
    /// The finalized transfers of all loads of this testnet.
    pub(crate) finals: Finals,
    /// The load in the testnet's spec, unless it is paused.
    background: Mutex<Option<Background>>,
    /// A lock that is taken while a manual load runs.
    by_hand: Mutex<()>,
    /// The reports of the load that was started last.
    newest: Arc<SyncMutex<Option<watch::Receiver<LoadReport>>>>,
}

/// Says which blocks the loads of a testnet still have to read, or `durability` has to read again.
pub(crate) struct LoadHeights {
    finals: Finals,
    newest: Arc<SyncMutex<Option<watch::Receiver<LoadReport>>>>,
}

impl LoadHeights {
    pub fn lowest_needed(&self) -> Option<u64> {
        // A load that has ended has dropped its sender.
        let running = self.newest.lock().clone().filter(|reports| reports.has_changed().is_ok());
        // This comes first, so that a transaction which is recorded in between is in a later block.
        let read =
            running.map(|reports| reports.borrow().committed_by_height.last().map_or(0, |last| last.height));
        read.into_iter().chain(self.finals.lowest_height()).min()
    }
}

impl std::fmt::Debug for LoadSlot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadSlot").finish_non_exhaustive()
    }
}

impl LoadSlot {
    pub fn new(source: Option<LoadSource>, time_to_finality: Duration) -> Self {
        Self {
            source,
            time_to_finality,
            finals: Finals::default(),
            background: Mutex::new(None),
            by_hand: Mutex::new(()),
            newest: Arc::default(),
        }
    }

    pub(crate) fn heights(&self) -> LoadHeights {
        LoadHeights { finals: self.finals.clone(), newest: Arc::clone(&self.newest) }
    }

    /// Starts the spec's load at `rate` transfers per second, unless it is already running.
    pub async fn start_background(&self, rate: u32) -> Result<()> {
        let mut background = self.background.lock().await;
        if background.is_none() {
            let generator = self.generator(LoadConfig::new(rate))?;
            *background = Some(Background { rate, generator, final_before_restart: None });
        }
        Ok(())
    }

    /// Stops the spec's load until it is started again, and waits a limited time for its last transfers.
    /// Returns the rate if the load was running.
    pub async fn pause_background(&self) -> Option<u32> {
        let Background { rate, generator, .. } = self.background.lock().await.take()?;
        generator.stop();
        generator.finish().await;
        Some(rate)
    }

    /// Restarts the spec's load if it is running, so that it fetches the nonces of its accounts again.
    pub async fn restart_background(&self) -> Result<()> {
        let mut background = self.background.lock().await;
        if let Some(Background { rate, generator, final_before_restart }) = background.take() {
            let earlier = final_before_restart.unwrap_or(0) + generator.live().borrow().committed;
            drop(generator);
            let generator = self.generator(LoadConfig::new(rate))?;
            *background = Some(Background { rate, generator, final_before_restart: Some(earlier) });
        }
        Ok(())
    }

    /// Changes the rate of the spec's load, or stops it. This fails while a manual load is running.
    pub async fn change_background(&self, rate: Option<u32>) -> Result<()> {
        let _none_by_hand =
            self.by_hand.try_lock().context("a manual load is running: wait until it ends")?;
        self.pause_background().await;
        match rate {
            Some(rate) => self.start_background(rate).await,
            None => Ok(()),
        }
    }

    /// Runs a manual load and sends its progress. The spec's load is paused meanwhile.
    pub async fn run(&self, rate: u32, lasts: Duration, progress: mpsc::Sender<LoadProgress>) -> Result<()> {
        let _one = self.by_hand.try_lock().context("a load runs already: wait for its end")?;
        let paused = self.pause_background().await;
        let ended = self.follow(rate, lasts, progress).await;
        if let Some(rate) = paused {
            self.start_background(rate).await?;
        }
        ended
    }

    async fn follow(&self, rate: u32, lasts: Duration, progress: mpsc::Sender<LoadProgress>) -> Result<()> {
        let config = LoadConfig::new(rate).lasting(lasts).final_after(self.time_to_finality);
        let generator = self.generator(config)?;
        let live = generator.live();
        let mut finish = std::pin::pin!(generator.finish());
        let mut tick = tokio::time::interval(REPORT_EVERY);
        loop {
            tokio::select! {
                report = &mut finish => {
                    progress.send(LoadProgress { report, done: true }).await.ok();
                    return Ok(());
                }
                _ = tick.tick() => {
                    let report = live.borrow().clone();
                    // The caller is gone: dropping the generator ends the load.
                    if progress.send(LoadProgress { report, done: false }).await.is_err() {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Returns the progress of the spec's load, or `None` if it is not running.
    pub async fn report(&self) -> Option<LoadReport> {
        let background = self.background.lock().await;
        background.as_ref().map(|load| LoadReport {
            final_before_restart: load.final_before_restart,
            ..load.generator.live().borrow().clone()
        })
    }

    /// Returns the part of [`Self::report`] that every run needs, and that is cheap to copy at each step.
    pub async fn accepted(&self) -> Option<Accepted> {
        let live = self.background.lock().await.as_ref()?.generator.live();
        let report = live.borrow();
        Some(Accepted {
            count: report.accepted,
            has_success: report.committed > 0,
            failed_in_a_row: report.failed_in_a_row,
            most_frequent_error: report.most_frequent_error.clone(),
            wrong_success: report.wrong_success.clone(),
        })
    }

    /// Returns the progress of the most recently started load, whether it is the spec's or a manual one. This
    /// never waits.
    pub fn newest_report(&self) -> Option<LoadReport> {
        let newest = self.newest.lock();
        newest.as_ref().map(|reports| reports.borrow().clone())
    }

    pub async fn end(&self) {
        drop(self.background.lock().await.take());
    }

    fn generator(&self, config: LoadConfig) -> Result<LoadGenerator> {
        let source = self.source.clone().context("the testnet's chain does not support load")?;
        let generator = LoadGenerator::start_with(config, source, self.finals.clone())?;
        *self.newest.lock() = Some(generator.live());
        Ok(generator)
    }
}
