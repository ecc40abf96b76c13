//! Reports whether a testnet's copy of its Chain still matches the Chain object.

use std::sync::Arc;

use netsplit_spec::{
    Declaration, Testnet,
    crd::{Chain, Condition, set_condition},
};

use super::secrets::copy_of_chain;
use crate::{context::condition, fleet::Guarded};

const UP_TO_DATE: &str = "ChainUpToDate";

/// The declarations that a testnet runs. The built-in chain has none.
pub struct ChainCopies<'a> {
    testnet: &'a Testnet,
    uid: &'a str,
    copies: Vec<ChainCopy>,
}

struct ChainCopy {
    copy: Arc<Declaration>,
    /// The object that was compared last, and whether it matched. A Chain is too large to parse at each call.
    compared: Option<(Arc<Guarded<Chain>>, bool)>,
}

impl ChainCopy {
    fn matches(&mut self, object: Arc<Guarded<Chain>>, testnet: &Testnet, uid: &str) -> bool {
        let is_copied =
            |current| copy_of_chain(&current, testnet, uid).is_ok_and(|(current, _)| current == self.copy);
        let is_same = match &self.compared {
            Some((known, is_same)) if Arc::ptr_eq(known, &object) => *is_same,
            _ => object.0.as_ref().is_ok_and(|chain| chain.read().is_ok_and(is_copied)),
        };
        self.compared = Some((object, is_same));
        is_same
    }
}

impl<'a> ChainCopies<'a> {
    pub fn new(testnet: &'a Testnet, uid: &'a str) -> Self {
        let copies =
            testnet.declarations().into_iter().map(|copy| ChainCopy { copy, compared: None }).collect();
        Self { testnet, uid, copies }
    }

    /// Sets the condition `ChainUpToDate`, or removes it if there is no Chain object to compare with.
    pub fn report(
        &mut self,
        find: impl Fn(&str) -> Option<Arc<Guarded<Chain>>>,
        conditions: &mut Vec<Condition>,
        generation: Option<i64>,
    ) {
        let compared = self.copies.iter_mut().filter_map(|one| {
            let object = find(&one.copy.name)?;
            Some((one.matches(object, self.testnet, self.uid), &one.copy.name))
        });
        let Some((is_same, name)) = compared.min_by_key(|(is_same, _)| *is_same) else {
            conditions.retain(|condition| condition.type_ != UP_TO_DATE);
            return;
        };
        let (reason, message) = if is_same {
            ("Unchanged", format!("the testnet runs the current spec of the Chain `{name}`"))
        } else {
            let message = format!(
                "the Chain `{name}` has changed, and the testnet still runs its older copy: delete the \
                 testnet and create it again to use the new spec"
            );
            ("ChainChanged", message)
        };
        set_condition(conditions, condition(UP_TO_DATE, is_same, reason, message, generation));
    }
}

#[cfg(test)]
mod tests {
    use kube::core::DeserializeGuard;

    use super::{super::chain_status::tests::with_api_port, *};

    #[test]
    fn the_condition_follows_the_edits_and_the_deletion_of_the_chain() {
        // A new leader reads the copy from the status.
        let stored = serde_json::to_string(&with_api_port(80).read().unwrap()).unwrap();
        let spec =
            serde_json::json!({ "chain": { "name": "etcd" }, "blockTime": "1s", "nodes": [{ "name": "v" }] });
        let object = netsplit_spec::crd::Testnet::new("net", serde_json::from_value(spec).unwrap());
        let testnet = object.read_with(&[serde_json::from_str(&stored).unwrap()]).unwrap();
        let mut copy = ChainCopies::new(&testnet, "1");
        let mut conditions = Vec::new();
        let reasons = [Some(80), Some(81), Some(80), Some(26_603), None].map(|port| {
            let object = port.map(|port| Arc::new(DeserializeGuard(Ok(with_api_port(port)))));
            copy.report(|_| object.clone(), &mut conditions, None);
            conditions.iter().map(|condition| condition.reason.as_str()).collect::<String>()
        });
        assert_eq!(reasons, ["Unchanged", "ChainChanged", "Unchanged", "ChainChanged", ""]);
    }
}
