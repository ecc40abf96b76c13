//! An index of the rows of a pack or a matrix, by region. Many testnets of a file may share one table, and
//! the work for each testnet depends only on the regions that it uses.

use std::collections::{BTreeMap, BTreeSet};

use crate::links::MatrixRow;

pub(crate) struct Table {
    pub rows: Vec<MatrixRow>,
    regions: BTreeMap<String, Region>,
}

/// The indices of the rows that mention one region.
struct Region {
    /// The first row that has this region at either end.
    first: usize,
    /// The rows that start in this region, keyed by their destination.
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

    /// Returns the names of all regions, sorted.
    pub fn regions(&self) -> Vec<&str> {
        self.regions.keys().map(String::as_str).collect()
    }

    pub fn knows(&self, region: &str) -> bool {
        self.regions.contains_key(region)
    }

    pub fn has_row(&self, from: &str, to: &str) -> bool {
        self.regions.get(from).is_some_and(|region| region.to.contains_key(to))
    }

    /// Returns the rows between the `named` regions, in their original order. A region without such a row
    /// keeps its first row, so that it remains a known region.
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
