//! Translates between node names, which callers use, and addresses, which link agents use.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use netsplit_links::{
    Cut, LinkSet as AddressLinks,
    shape::{LinkEntry, LinkTable},
};

use crate::backend::{
    BackendError, CutEvidence, CutRequest, LinkEvidence, LinkRequest, LinksEvidence, LinksRequest,
};

/// The address of each node.
#[derive(Debug, Default)]
pub struct Names {
    addresses: BTreeMap<String, IpAddr>,
    names: BTreeMap<IpAddr, String>,
}

impl Names {
    pub fn new(nodes: impl Iterator<Item = (String, IpAddr)>) -> Self {
        let mut names = Self::default();
        for (name, address) in nodes {
            names.names.insert(address, name.clone());
            names.addresses.insert(name, address);
        }
        names
    }

    pub fn address(&self, node: &str) -> Result<IpAddr, BackendError> {
        self.addresses.get(node).copied().ok_or_else(|| BackendError::UnknownNode(node.to_owned()))
    }

    fn name(&self, address: IpAddr) -> String {
        self.names.get(&address).cloned().unwrap_or_else(|| address.to_string())
    }

    pub fn cut(&self, request: &CutRequest) -> Result<Cut, BackendError> {
        let all =
            |nodes: &[String]| nodes.iter().map(|node| self.address(node)).collect::<Result<Vec<_>, _>>();
        let link_sets = request
            .link_sets
            .iter()
            .map(|link_set| Ok(AddressLinks { from: all(&link_set.from)?, to: all(&link_set.to)? }))
            .collect::<Result<Vec<_>, BackendError>>()?;
        Ok(Cut { id: request.id.clone(), link_sets, lease: request.lease })
    }

    /// Translates a request into a link table. `known_base` is the request's base with addresses, if it has
    /// been translated before.
    pub fn link_table(
        &self,
        request: &LinksRequest,
        known_base: Option<Arc<[LinkEntry]>>,
    ) -> Result<LinkTable, BackendError> {
        let entry = |link: &LinkRequest| {
            Ok(LinkEntry {
                from: self.address(&link.from)?,
                to: self.address(&link.to)?,
                number: link.number,
                state: link.state,
            })
        };
        let entries =
            |links: &[LinkRequest]| links.iter().map(entry).collect::<Result<Vec<_>, BackendError>>();
        let faulted = entries(&request.faulted)?;
        Ok(match known_base {
            Some(base) => LinkTable::over(request.seed, base, faulted, request.lease),
            None => LinkTable::new(request.seed, entries(&request.base)?, faulted, request.lease),
        })
    }

    /// Replaces the addresses in a link agent's sentence with node names.
    fn with_names(&self, sentence: &str) -> String {
        let known = |word: &str| {
            let address = word.trim_end_matches(',');
            Some(word.replace(address, self.names.get(&address.parse().ok()?)?))
        };
        let words: Vec<String> =
            sentence.split(' ').map(|word| known(word).unwrap_or_else(|| word.to_owned())).collect();
        words.join(" ")
    }
}

pub fn cut_evidence(evidence: netsplit_links::CutEvidence, names: &Names) -> CutEvidence {
    use netsplit_links::Proof;
    CutEvidence {
        id: evidence.id,
        state: evidence.state,
        drops: evidence.drops,
        lease_left_ms: evidence.lease_left_ms,
        probes: evidence.probes,
        proof: match evidence.proof {
            Proof::Proven => Proof::Proven,
            Proof::Unproven(sentence) => Proof::Unproven(names.with_names(&sentence)),
            Proof::Violated(sentence) => Proof::Violated(names.with_names(&sentence)),
        },
        problems: evidence.problems.iter().map(|sentence| names.with_names(sentence)).collect(),
    }
}

pub fn links_evidence(evidence: netsplit_links::emulator::LinksEvidence, names: &Names) -> LinksEvidence {
    let link = |link: netsplit_links::emulator::LinkEvidence| LinkEvidence {
        from: names.name(link.measure.from),
        to: names.name(link.measure.to),
        sent: link.measure.sent,
        received: link.measure.received,
        duplicated: link.measure.duplicated,
        reordered: link.measure.reordered,
        latency_us: link.measure.latency_us,
        samples: link.measure.samples,
        spread_us: link.measure.spread_us,
        rate: link.measure.rate,
        late_us: link.late_us,
        counters: link.counters,
    };
    LinksEvidence {
        links: evidence.links.into_iter().map(link).collect(),
        faults: evidence.faults.iter().map(|sentence| names.with_names(sentence)).collect(),
        lease_ended: evidence.lease_ended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::LinkSet;

    #[test]
    fn node_names_become_addresses_in_cuts_and_names_again_in_sentences() {
        let address = IpAddr::from([10, 77, 0, 1]);
        let names = Names::new([("validator-0".to_owned(), address)].into_iter());
        let request = |node: &str| CutRequest {
            id: "c".into(),
            link_sets: vec![LinkSet { from: vec![node.into()], to: vec![node.into()] }],
            lease: std::time::Duration::from_secs(15),
        };
        assert_eq!(names.cut(&request("validator-0")).unwrap().link_sets[0].from, [address]);
        assert!(matches!(names.cut(&request("unknown")), Err(BackendError::UnknownNode(_))));
        assert_eq!(names.with_names("from 10.77.0.1 at 10.77.0.2"), "from validator-0 at 10.77.0.2");
        assert_eq!(names.with_names("at 10.77.0.1, with"), "at validator-0, with");
    }
}
