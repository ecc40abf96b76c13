//! Selectors whose nodes are known only when their fault begins: `stake:1/3` and `leader:next`.

use std::cmp::Reverse;

use crate::capabilities::Feature;
use crate::consensus::Consensus;
use crate::testnet::{NodeGroup, Role, Testnet};
use crate::units::clip;
use crate::valid::NodeIndex;

/// The validators at one height, with their voting power and the next proposer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    pub powers: Vec<(NodeIndex, u64)>,
    pub leader: Option<NodeIndex>,
}

impl Standing {
    /// Returns the standing that checks and previews assume: the stakes at genesis, led by the first
    /// validator with the highest stake. A declared chain has no known leader.
    pub(crate) fn assumed(testnet: &Testnet) -> Self {
        let nodes = testnet
            .nodes
            .iter()
            .flat_map(|group| std::iter::repeat_n(group, group.count as usize))
            .enumerate();
        let chain = testnet.capabilities();
        let is_reported = chain.has(Feature::Validators);
        let has_stakes = is_reported || chain.has(Feature::FixedStake);
        let default = if is_reported { NodeGroup::DEFAULT_STAKE } else { NodeGroup::DEFAULT_DECLARED_STAKE };
        let validators = nodes.filter(|(_, group)| group.role == Role::Validator && has_stakes);
        let mut powers: Vec<_> =
            validators.map(|(node, group)| (node, group.stake.unwrap_or(default).into())).collect();
        powers.sort_by_key(|(_, power)| Reverse(*power));
        if let Consensus::Dpos { validators, .. } = testnet.consensus {
            powers.truncate(validators as usize);
        }
        Self { leader: powers.first().filter(|_| is_reported).map(|(node, _)| *node), powers }
    }

    /// Returns whether this [assumed](Self::assumed) standing holds for the whole run, because the nodes
    /// report no other.
    pub(crate) fn is_fixed(&self) -> bool {
        self.leader.is_none()
    }

    pub(crate) fn is_needed_by(selector: &str) -> bool {
        selector.starts_with("stake:") || selector.starts_with("leader:")
    }

    pub(crate) fn find(&self, selector: &str) -> Result<Vec<NodeIndex>, String> {
        let unsupported = || format!("`{}` needs validators of the chain `netsplit`", clip(selector));
        if selector == "leader:next" {
            return Ok(vec![self.leader.ok_or_else(unsupported)?]);
        }
        if self.powers.is_empty() {
            return Err(format!("{}, or of a Chain with `staked: true`", unsupported()));
        }
        let (part, whole) = fraction(selector).ok_or_else(|| {
            format!("`{}` is not a selector: write `stake:1/3` or `leader:next`", clip(selector))
        })?;
        let mut ranked = self.powers.clone();
        ranked.sort_by_key(|(node, power)| (Reverse(*power), *node));
        let total: u128 = ranked.iter().map(|(_, power)| u128::from(*power)).sum();
        let (mut nodes, mut remaining) = (Vec::new(), (total * u128::from(part)).div_ceil(whole.into()));
        for (node, power) in ranked {
            if remaining > 0 {
                nodes.push(node);
            }
            remaining = remaining.saturating_sub(power.into());
        }
        nodes.sort_unstable();
        Ok(nodes)
    }
}

fn fraction(selector: &str) -> Option<(u32, u32)> {
    let (part, whole) = selector.strip_prefix("stake:")?.split_once('/')?;
    Some((part.parse().ok()?, whole.parse().ok()?)).filter(|(part, whole)| (1..=*whole).contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_of_the_stake_is_held_by_the_fewest_nodes() {
        let standing = Standing { powers: vec![(0, 1), (2, 3), (3, 2), (5, 3)], leader: Some(3) };
        for (selector, nodes) in [
            ("stake:1/3", &[2][..]),
            ("stake:34/100", &[2, 5]),
            ("stake:1/1", &[0, 2, 3, 5]),
            ("leader:next", &[3]),
        ] {
            assert_eq!(standing.find(selector).as_deref(), Ok(nodes), "{selector}");
        }
        assert!(
            ["stake:0/3", "stake:1/0", "stake:33%", "leader:last"]
                .iter()
                .all(|wrong| standing.find(wrong).is_err())
        );
    }
}
