//! Decides what fits into a Testnet object, whose status contains copies of its spec and of its Chain.

use std::collections::BTreeMap;

use netsplit_spec::{
    Testnet,
    crd::{self, AcceptedSpec},
};

/// The bytes that are available for the spec, the annotations and the copies. etcd accepts 1.5 MiB for an
/// object, which also has to contain the rest of the metadata and of the status.
const ROOM: usize = (1536 - 64) << 10;
/// The size of the largest spec that is copied into the status.
const MAX_COPIED_SPEC: usize = 512 << 10;

fn count(text: &str, characters: &str) -> usize {
    characters.chars().map(|character| text.matches(character).count()).sum()
}

/// Returns the size of JSON as the API server stores it. It writes `<`, `>` and `&` as six bytes each.
fn stored(json: &str) -> usize {
    json.len() + 5 * count(json, "<>&")
}

/// Returns the stored size of JSON that is itself the value of a string.
fn quoted(json: &str) -> usize {
    stored(json) + count(json, "\"\\")
}

/// Returns the size of the spec together with the copy of the Chain.
fn required(spec: &str, chain: Option<&str>) -> usize {
    stored(spec) + chain.map_or(0, quoted)
}

/// Returns the stored size of annotations. A client-side `kubectl apply` copies the whole spec into one.
pub(crate) fn of_annotations(annotations: &BTreeMap<String, String>) -> usize {
    annotations.iter().map(|(key, value)| key.len() + quoted(value)).sum()
}

/// Returns as much of an accepted spec as fits into the status. The Chain takes priority, because neither the
/// command line nor the next operator can interpret the testnet without it.
pub(crate) fn for_status(accepted: &AcceptedSpec, annotation_bytes: usize) -> Option<AcceptedSpec> {
    let AcceptedSpec { generation, spec, chain } = accepted;
    let left = ROOM.checked_sub(required(spec, chain.as_deref()))?;
    if spec.len() <= MAX_COPIED_SPEC && quoted(spec) + annotation_bytes <= left {
        return Some(accepted.clone());
    }
    chain.is_some().then(|| AcceptedSpec {
        generation: *generation,
        spec: String::new(),
        chain: chain.clone(),
    })
}

/// Fails with a message for the user if the testnet and its Chain cannot be stored in one object.
pub fn check(testnet: &Testnet) -> Result<(), String> {
    let unwritable =
        |error: serde_json::Error| format!("it cannot be converted to a Kubernetes object: {error}");
    let spec =
        crd::Testnet::of(testnet).and_then(|it| serde_json::to_string(&it.spec)).map_err(unwritable)?;
    let chain = AcceptedSpec::chain_of(testnet).map_err(unwritable)?;
    check_json(&spec, chain.as_deref(), 0)
}

/// Works like [`check`], but for the parts of an object that already exists.
pub(crate) fn check_json(spec: &str, chain: Option<&str>, annotation_bytes: usize) -> Result<(), String> {
    let bytes = required(spec, chain) + annotation_bytes;
    if bytes <= ROOM {
        return Ok(());
    }
    Err(format!(
        "it is too large for Kubernetes: with its chain and all `files`, it takes {} KiB as JSON, and the limit \
         is {} KiB; put large files into the nodes' image",
        bytes.div_ceil(1 << 10),
        ROOM >> 10
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_chain_stays_in_the_status_when_the_spec_does_not_fit() {
        let kept = |spec: usize, chain: Option<usize>| {
            let text = |kib: usize| "x".repeat(kib << 10);
            let kept =
                for_status(&AcceptedSpec { generation: 1, spec: text(spec), chain: chain.map(text) }, 0)?;
            Some((kept.spec.len() >> 10, kept.chain.unwrap_or_default().len() >> 10))
        };
        assert_eq!(kept(400, Some(1)), Some((400, 1)));
        assert_eq!(kept(700, Some(1)), Some((0, 1)));
        assert_eq!(kept(400, Some(900)), Some((0, 900)));
        assert_eq!(kept(700, Some(900)), None);
        assert_eq!(kept(700, None), None, "an empty spec would stand for the first rules");
    }

    #[test]
    fn the_copy_in_kubectls_annotation_counts() {
        let text = |kib: usize| "x".repeat(kib << 10);
        let annotations = of_annotations(&[("last-applied".to_owned(), text(250))].into());
        let accepted = AcceptedSpec { generation: 1, spec: text(250), chain: Some(text(900)) };
        let copied = [0, annotations].map(|bytes| for_status(&accepted, bytes).unwrap().spec.len() >> 10);
        assert_eq!(copied, [250, 0]);
        let fits = [0, annotations].map(|bytes| check_json(&text(250), Some(&text(1_000)), bytes).is_ok());
        assert_eq!(fits, [true, false]);
    }

    #[test]
    fn files_count_with_their_escapes() {
        let with_file = |text: &str| {
            let files = json!({ "big": { "text": text.repeat(800 << 10) } });
            let nodes = json!([{ "name": "v", "role": "validator", "count": 1, "files": files }]);
            let spec = json!({ "blockTime": "1s", "nodes": nodes });
            let object = json!({ "metadata": { "name": "net" }, "spec": spec });
            check(&serde_json::from_value::<crd::Testnet>(object).unwrap().read().unwrap())
        };
        assert_eq!(with_file("x"), Ok(()));
        for escaped in ["\"", "<"] {
            assert!(with_file(escaped).unwrap_err().contains("too large"));
        }
    }
}
