//! Records which settings have been tested, and finds those with which the nodes do not start.
//!
//! A Chain serves many programs, and some of them lack a feature such as another database. If a testnet with new
//! settings does not start, those are therefore tried one at a time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Variation;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SettingState {
    /// A testnet with this setting has started.
    Works,
    /// The setting was new in a testnet that did not start.
    Suspected,
    /// A second testnet did not start, in which it was the only new setting. It is no longer drawn.
    Dropped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingRecord {
    pub state: SettingState,
    /// The number of runs with this setting that had a fault, and passed or failed. For a way to sync, that is a join.
    pub runs: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SettingsTried {
    /// The record of each setting, by its label.
    pub records: BTreeMap<String, SettingRecord>,
    /// The number of testnets that did not start, and for which no setting has been blamed yet.
    unexplained: u32,
}

impl SettingsTried {
    fn state(&self, label: &str) -> Option<SettingState> {
        self.records.get(label).map(|record| record.state)
    }

    /// Returns the settings of `wanted` that may be used now. While any is suspected, only the first one in `order`
    /// that is not known to work is among them.
    pub(super) fn allowed(&self, wanted: &Variation, order: &[String]) -> Variation {
        let mut doubtful = order.iter().filter(|label| self.is_doubtful(label));
        let has_suspects = doubtful.clone().any(|label| self.state(label).is_some());
        let on_trial = doubtful.next();
        wanted.keeping(|label| match self.state(label) {
            Some(SettingState::Works) => true,
            Some(SettingState::Dropped) => false,
            Some(SettingState::Suspected) | None => !has_suspects || on_trial.is_some_and(|it| it == label),
        })
    }

    pub(super) fn has_dropped(&self, label: &str) -> bool {
        self.state(label) == Some(SettingState::Dropped)
    }

    fn is_doubtful(&self, label: &str) -> bool {
        matches!(self.state(label), None | Some(SettingState::Suspected))
    }

    pub(crate) fn unexplained(&self) -> u32 {
        self.unexplained
    }

    pub(crate) fn record_start(&mut self, variation: &Variation) {
        for label in variation.labels() {
            let runs = self.records.get(&label).map_or(0, |record| record.runs);
            self.records.insert(label, SettingRecord { state: SettingState::Works, runs });
        }
    }

    pub(crate) fn count_run(&mut self, variation: &Variation, is_tested: impl Fn(&String) -> bool) {
        for label in variation.labels().into_iter().filter(is_tested) {
            self.records.entry(label).and_modify(|record| record.runs += 1);
        }
    }

    /// Records that a new testnet did not start. If one of its settings may be the cause, this says so.
    pub(crate) fn record_no_start(&mut self, variation: &Variation) -> Option<String> {
        let mut doubtful = variation.labels();
        doubtful.retain(|label| self.is_doubtful(label));
        if let Some(suspect) =
            doubtful.first().filter(|only| doubtful.len() == 1 && self.state(only).is_some())
        {
            self.records.insert(suspect.clone(), SettingRecord { state: SettingState::Dropped, runs: 0 });
            self.unexplained = 0;
            return Some(format!("the nodes do not start with `{suspect}`, which is no longer drawn"));
        }
        doubtful.first()?;
        let record = SettingRecord { state: SettingState::Suspected, runs: 0 };
        self.records.extend(doubtful.into_iter().map(|label| (label, record)));
        self.unexplained += 1;
        Some("the nodes may not support one of its settings, which are now tried one at a time".to_owned())
    }
}
