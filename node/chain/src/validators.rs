//! The validators of each height that is kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use netsplit_core::{Height, ValidatorSet, decode, encode};

use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// The validator sets, keyed by the first height of each. The map is never empty.
#[derive(Debug)]
pub(crate) struct Sets(BTreeMap<Height, Arc<ValidatorSet>>);

impl Sets {
    pub(crate) fn read(store: &impl Store) -> Result<Self, StoreError> {
        let column = Column::Validators;
        let mut sets = BTreeMap::new();
        let corrupt = |source| StoreError::Corrupt { column, source };
        for (key, set) in store.scan(column, &[], &Height::MAX.to_be_bytes(), usize::MAX)? {
            sets.insert(
                Height::from_be_bytes(decode("height", &key).map_err(corrupt)?),
                Arc::new(decode("validators", &set).map_err(corrupt)?),
            );
        }
        if sets.is_empty() {
            Err(StoreError::Missing { column, what: "the validators".into() })
        } else {
            Ok(Self(sets))
        }
    }

    /// Returns the set at `height`, or the oldest set if `height` is below all that are kept.
    pub(crate) fn at(&self, height: Height) -> Arc<ValidatorSet> {
        let found = self.0.range(..=height).next_back().or(self.0.first_key_value());
        Arc::clone(found.expect("there is always a set").1)
    }

    pub(crate) fn add(&mut self, from: Height, set: ValidatorSet, batch: &mut Batch) {
        batch.put(Column::Validators, from.to_be_bytes(), encode(&set));
        self.0.insert(from, Arc::new(set));
    }

    pub(crate) fn prune(&mut self, first_kept: Height, batch: &mut Batch) {
        while self.0.keys().nth(1).is_some_and(|second| *second <= first_kept)
            && let Some((from, _)) = self.0.pop_first()
        {
            batch.delete(Column::Validators, from.to_be_bytes());
        }
    }
}
