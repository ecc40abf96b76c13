//! `durability`: each transaction that the load saw final is in each honest node's final chain, exactly once.
//! A chain without replay protection may have it more often.

use netsplit_spec::checks::MAX_DURABLE;
use serde::{Deserialize, Serialize};

use super::{Finding, Step, counted};
use crate::experiment::{ChainRead, Checked, Found, Problem, Reason, Wrong};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Durability;

impl Durability {
    pub fn see(step: &Step<'_>) -> Option<Finding> {
        step.due_ms?;
        let recount = step
            .news
            .iter()
            .find_map(|news| if let Checked::Recount(recount) = news { Some(recount) } else { None })?;
        let reported = counted(recount.reported as usize, "transaction");
        let excused = match recount.excused {
            0 => String::new(),
            count => format!(", not counting {count} in the blocks that all nodes lost"),
        };
        let name = |chain: &ChainRead| step.record.nodes.name(chain.node);
        let broken = |chain: &ChainRead| {
            let (reason, what, Wrong { count, id, height }) = match &chain.found {
                Found::Missing(wrong) => (Reason::TransactionLost, "is missing", wrong),
                Found::Repeated(wrong) => (Reason::TransactionRepeated, "repeats", wrong),
                _ => return None,
            };
            let promise = match height {
                Some(height) => format!("was final in block {height}"),
                None => "was acknowledged by `send` (`sendIsFinal`)".to_owned(),
            };
            let text = format!(
                "the chain of {} {what} {count} of {reported}; the first, {id}, {promise}",
                name(chain)
            );
            Some(Finding::Broken(Problem::new(reason, text).on_nodes([name(chain)])))
        };
        let unread = |chain: &ChainRead| {
            let Found::Unread(why) = &chain.found else { return None };
            let text = format!("the blocks of {} could not be read: {why}", name(chain));
            Some(Finding::Lacks(Problem::new(Reason::BlocksNotRead, text).on_nodes([name(chain)])))
        };
        let with = |found: Found| recount.chains.iter().filter(|chain| chain.found == found).count();
        let whole = with(Found::EachOnce) + with(Found::Each);
        let once = if with(Found::Each) == 0 { "once" } else { "at least once" };
        let found = recount.chains.iter().find_map(broken).or_else(|| recount.chains.iter().find_map(unread));
        Some(match found {
            Some(found) => found,
            None if step.is_resumed => Finding::invalid(
                Reason::RunNotWatched,
                "another operator took over, and does not know what was final before",
            ),
            None if recount.reported == 0 => Finding::invalid(
                Reason::NoTransferFinalized,
                format!("no transaction was reported final{excused}"),
            ),
            None if recount.has_overflowed => Finding::invalid(
                Reason::TooManyTransactions,
                format!("more than {MAX_DURABLE} transactions were final"),
            ),
            None if whole == 0 => Finding::invalid(
                Reason::BlocksNotRead,
                "no node keeps the blocks of the run: add a node that does not prune",
            ),
            None => {
                let pruned = recount.chains.len() - whole;
                let rest = if pruned > 0 {
                    format!("; {pruned} more had pruned those blocks")
                } else {
                    String::new()
                };
                Finding::Met {
                    detail: format!("{reported}, each {once} on {}{excused}{rest}", counted(whole, "node")),
                    measured_ms: None,
                }
            }
        })
    }
}
