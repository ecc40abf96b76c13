//! Limits how many validators a drain may evict at a time.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, LabelSelectorRequirement},
        util::intstr::IntOrString,
    },
};

use super::{meta, selector};
use crate::config::{GROUP_LABEL, GroupSpec, KubernetesConfig};

/// Builds one budget for all groups. With one per group, too many validators could be evicted in total.
pub(super) fn budget(config: &KubernetesConfig) -> PodDisruptionBudget {
    let voters: Vec<&GroupSpec> = config.groups.iter().filter(|group| group.validates).collect();
    let groups = LabelSelectorRequirement {
        key: GROUP_LABEL.to_owned(),
        operator: "In".to_owned(),
        values: Some(voters.iter().map(|group| group.name.clone()).collect()),
    };
    let stakes = voters.iter().flat_map(|group| vec![group.stake.map_or(1, u64::from); group.count as usize]);
    PodDisruptionBudget {
        metadata: meta(config, config.testnet.clone(), None),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(max_unavailable_validators(stakes.collect()))),
            selector: Some(LabelSelector {
                match_labels: Some(selector(config, None)),
                match_expressions: Some(vec![groups]),
            }),
            // A node that is not ready should not block a drain. Without a volume, however, it would forget
            // its votes and could then contradict them, so such nodes are evicted only within the budget.
            unhealthy_pod_eviction_policy: config.storage.as_ref().map(|_| "AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}

/// Returns how many validators may be unavailable. A block needs more than two thirds of the stake, and a drain
/// may pick the largest validators. One may always be evicted, since a budget of zero would block every drain
/// forever.
fn max_unavailable_validators(mut stakes: Vec<u64>) -> i32 {
    let total: u64 = stakes.iter().sum();
    stakes.sort_unstable();
    let mut evicted = 0;
    let tolerated = stakes.into_iter().rev().take_while(|stake| {
        evicted += stake;
        3 * evicted < total
    });
    i32::try_from(tolerated.count()).unwrap_or(i32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_leaves_more_than_two_thirds_of_four_or_more() {
        for validators in 4..=128 {
            let away = usize::try_from(max_unavailable_validators(vec![1; validators])).unwrap();
            assert!((validators - away) * 3 > validators * 2, "{away} of {validators}");
            assert!((validators - away - 1) * 3 <= validators * 2, "{away} of {validators} are too few");
        }
        assert_eq!([1, 2, 3].map(|count| max_unavailable_validators(vec![1; count])), [1, 1, 1]);
    }

    #[test]
    fn a_drain_of_the_largest_validators_leaves_a_quorum() {
        let with_two_of = |stake| max_unavailable_validators([vec![1; 11], vec![stake; 2]].concat());
        assert_eq!([1, 2, 3, 100].map(with_two_of), [4, 2, 1, 1]);
    }
}
