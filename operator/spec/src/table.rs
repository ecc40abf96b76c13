//! The rows of a pack or a matrix, by their regions. Many testnets of a file may share one table, and each
//! pays only for the regions that it names.

use std::collections::{BTreeMap, BTreeSet};

use crate::links::MatrixRow;

pub(crate) struct Table {
    pub rows: Vec<MatrixRow>,
    regions: BTreeMap<String, Region>,
}

/// Its rows, by their places in the table.
struct Region {
    /// The first one with this region at either end.
    first: usize,
    /// Those from it, by the region that they lead to.
    to: BTreeMap<String, usize>,
}

impl Table {
    pub fn of(rows: Vec<MatrixRow>) -> Self {
        let mut regions = BTreeMap::new();
        for (place, row) in rows.iter().enumerate() {
            let new = || Region { first: place, to: BTreeMap::new() };
            regions.entry(row.to.clone()).or_insert_with(new);
            regions.entry(row.from.clone()).or_insert_with(new).to.insert(row.to.clone(), place);
        }
        Self { rows, regions }
    }

    /// Sorted.
    pub fn regions(&self) -> Vec<&str> {
        self.regions.keys().map(String::as_str).collect()
    }

    pub fn knows(&self, region: &str) -> bool {
        self.regions.contains_key(region)
    }

    pub fn has_row(&self, from: &str, to: &str) -> bool {
        self.regions.get(from).is_some_and(|region| region.to.contains_key(to))
    }

    /// The rows between these regions, in their order. A region without such a row keeps its first one, so
    /// that it stays a known region.
    pub fn rows_among(&self, named: &BTreeSet<&str>) -> Vec<&MatrixRow> {
        let regions = || named.iter().filter_map(|name| Some((*name, self.regions.get(*name)?)));
        let leaving = regions().flat_map(|(_, region)| &region.to);
        let mut kept: BTreeSet<usize> =
            leaving.filter(|(to, _)| named.contains(to.as_str())).map(|(_, place)| *place).collect();
        let ends = |place: &usize| [self.rows[*place].from.as_str(), self.rows[*place].to.as_str()];
        let linked: BTreeSet<&str> = kept.iter().flat_map(ends).collect();
        kept.extend(regions().filter(|(name, _)| !linked.contains(name)).map(|(_, region)| region.first));
        kept.into_iter().map(|place| &self.rows[place]).collect()
    }
}
