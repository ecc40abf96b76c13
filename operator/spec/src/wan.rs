//! Packs of measured wide-area links. `wan/README.md` has their sources, dates and licences.

use std::sync::OnceLock;

use crate::read::matrix;
use crate::table::Table;

const PACKS: [(&str, &str); 5] = [
    ("aws-cometbft-e2e", include_str!("../wan/aws-cometbft-e2e.csv")),
    ("aws-gcp-2022-intercloud", include_str!("../wan/aws-gcp-2022-intercloud.csv")),
    ("seattle-peers", include_str!("../wan/seattle-peers.csv")),
    ("simblock-2015", include_str!("../wan/simblock-2015.csv")),
    ("simblock-2019", include_str!("../wan/simblock-2019.csv")),
];

/// Returns the names of all packs.
pub fn names() -> Vec<&'static str> {
    PACKS.iter().map(|(name, _)| *name).collect()
}

/// Returns a pack's CSV text. Its header line names the columns `from,to,rtt_ms`, and in some packs also
/// `rate`. The times are round trips in milliseconds.
pub fn text(name: &str) -> Option<&'static str> {
    PACKS.iter().find(|(other, _)| *other == name).map(|(_, text)| *text)
}

/// Returns the rows of a pack. Each pack is parsed only once.
pub(crate) fn table(name: &str) -> Option<&'static Table> {
    static READ: [OnceLock<Table>; PACKS.len()] = [const { OnceLock::new() }; PACKS.len()];
    let place = PACKS.iter().position(|(other, _)| *other == name)?;
    // A test checks that no pack has a problem.
    Some(READ[place].get_or_init(|| Table::of(matrix::read(PACKS[place].1, &mut |_, _| {}))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_of_every_pack_is_read() {
        for (name, text) in PACKS {
            let mut problems = Vec::new();
            let rows = matrix::read(text, &mut |line, problem| problems.push((line, problem)));
            assert_eq!(problems, [], "{name}");
            // A round trip that is given in one direction counts for both.
            assert!(rows.len() >= text.lines().count() - 1, "{name}");
            let columns = text.lines().next().unwrap();
            assert!(["from,to,rtt_ms", "from,to,rtt_ms,rate"].contains(&columns), "{name}: {columns}");
        }
    }
}
