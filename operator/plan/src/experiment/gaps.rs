//! The times in which a run, or one of its nodes, was not watched.

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::span::Span;

/// The maximum number of gaps. Any further gap is merged into the last one, which then applies to all nodes.
/// This errs towards Invalid.
const MAX_GAPS: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gaps(Vec<Gap>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gap {
    /// The node that ran while its block stream was disconnected, or `None` if no operator drove the run.
    pub node: Option<NodeIndex>,
    pub span: Span,
}

impl Gaps {
    pub fn add(&mut self, gap: Gap) {
        if self.0.len() < MAX_GAPS {
            self.0.push(gap);
        } else if let Some(last) = self.0.last_mut() {
            *last =
                Gap { node: None, span: Span::new(last.span.from_ms.min(gap.span.from_ms), gap.span.to_ms) };
        }
    }

    /// Returns the longest time without an operator that overlaps `during`.
    pub fn of_run(&self, during: Span) -> Option<Span> {
        let gaps = self.during(during).filter(|gap| gap.node.is_none());
        gaps.map(|gap| gap.span).max_by_key(|span| span.lasts_ms())
    }

    /// Returns the nodes that were not watched for some part of `during`.
    pub fn nodes(&self, during: Span) -> impl Iterator<Item = NodeIndex> {
        self.during(during).filter_map(|gap| gap.node)
    }

    fn during(&self, span: Span) -> impl Iterator<Item = &Gap> {
        self.0.iter().filter(move |gap| gap.span.overlaps(span))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_beyond_the_limit_still_count() {
        let mut gaps = Gaps::default();
        for n in 0..2 * MAX_GAPS as u64 {
            gaps.add(Gap { node: Some(1), span: Span::new(10 * n, 10 * n + 1) });
        }
        assert_eq!(gaps.0.len(), MAX_GAPS);
        assert_eq!(gaps.nodes(Span::new(10, 12)).collect::<Vec<_>>(), [1]);
        assert_eq!(gaps.of_run(Span::new(10, 12)), None);
        assert!(gaps.of_run(Span::new(5_000, 5_000)).is_some());
    }
}
