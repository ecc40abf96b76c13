//! Checks pod settings. The API server checks most of them only when a pod is created, long after it has
//! accepted the testnet.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ResourceRequirements, Toleration, TopologySpreadConstraint};

use crate::pods::PodFields;
use crate::report::Report;
use crate::suggest;
use crate::testnet::Testnet;
use crate::units::clip;

/// netsplit finds a testnet's pods by these labels.
const OUR_DOMAIN: &str = "netsplit.dev/";
const OUR_LABELS: [&str; 2] = ["app.kubernetes.io/name", "app.kubernetes.io/managed-by"];
/// The maximum length of a label's name, and of its value.
const MAX_LABEL: usize = 63;
/// The maximum length of an object's name, and of the domain in a label's name.
const MAX_DOMAIN: usize = 253;
/// The cost of comparing a request with its limit, in steps of the [allowance](crate::allowance).
const STEPS_OF_AN_AMOUNT: usize = 100;
const OPERATORS: [&str; 4] = ["Exists", "Equal", "Lt", "Gt"];
const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];
const UNSATISFIABLE: [&str; 2] = ["DoNotSchedule", "ScheduleAnyway"];

pub(crate) fn check(report: &mut Report, testnet: &Testnet) {
    let groups = testnet.nodes.iter().enumerate();
    let groups = groups.map(|(n, group)| (format!("spec.nodes[{n}]"), &group.pods));
    for (path, pods) in std::iter::once(("spec".to_owned(), &*testnet.pods)).chain(groups) {
        fields(report, &path, pods);
        // A group's request may exceed the limit that is configured for all nodes.
        if let Some(own) = &pods.resources {
            let path = format!("{path}.resources");
            let all = testnet.pods.resources.iter().chain([own]);
            let amounts = all.flat_map(|one| [&one.limits, &one.requests]).flatten().map(BTreeMap::len);
            match report.allowance.spend(STEPS_OF_AN_AMOUNT * amounts.sum::<usize>()) {
                Ok(()) => {
                    within_limits(report, &path, &pods.resources_over(&testnet.pods).unwrap_or_default());
                }
                Err(problem) => report.problem(&path, problem),
            }
        }
        if pods.storage_class_name.is_some() && testnet.storage.is_none() {
            let message = "has no effect without volumes: write for example `storage: 1Gi` in `spec`";
            report.problem(&format!("{path}.storageClassName"), message);
        }
    }
}

fn fields(report: &mut Report, path: &str, pods: &PodFields) {
    if let Some(configured) = &pods.resources {
        resources(report, &format!("{path}.resources"), configured);
    }
    for (key, value) in pods.node_selector.iter().flatten() {
        let path = format!("{path}.nodeSelector.{}", clip(key));
        label_name(report, &path, key);
        label_value(report, &path, value);
    }
    for (key, value) in pods.labels.iter().flatten() {
        let path = format!("{path}.labels.{}", clip(key));
        not_ours(report, &path, key);
        label_name(report, &path, key);
        label_value(report, &path, value);
    }
    for (key, _) in pods.annotations.iter().flatten() {
        let path = format!("{path}.annotations.{}", clip(key));
        not_ours(report, &path, key);
        label_name(report, &path, key);
    }
    for (n, one) in pods.tolerations.iter().flatten().enumerate() {
        toleration(report, &format!("{path}.tolerations[{n}]"), one);
    }
    for (n, one) in pods.topology_spread_constraints.iter().flatten().enumerate() {
        spread(report, &format!("{path}.topologySpreadConstraints[{n}]"), one);
    }
    for (n, secret) in pods.image_pull_secrets.iter().flatten().enumerate() {
        object_name(report, &format!("{path}.imagePullSecrets[{n}].name"), &secret.name);
    }
    // In Kubernetes, an empty name means no priority class, or volumes without a storage class.
    for (field, name) in
        [("priorityClassName", &pods.priority_class_name), ("storageClassName", &pods.storage_class_name)]
    {
        if let Some(name) = name.as_ref().filter(|name| !name.is_empty()) {
            object_name(report, &format!("{path}.{field}"), name);
        }
    }
}

fn resources(report: &mut Report, path: &str, resources: &ResourceRequirements) {
    if resources.claims.is_some() {
        report.problem(
            &format!("{path}.claims"),
            "needs `resourceClaims`, which the pods of nodes do not have: remove it",
        );
    }
    for (field, amounts) in [("limits", &resources.limits), ("requests", &resources.requests)] {
        for (name, amount) in amounts.iter().flatten() {
            let shown = clip(&amount.0);
            let problem = match thousandths(&amount.0) {
                None => {
                    format!("`{shown}` is not a quantity: write for example `500m` of cpu, `256Mi` of memory")
                }
                Some(_) if name == "memory" && amount.0.ends_with('m') => {
                    format!("`{shown}` means thousandths of a byte: write for example `256Mi`")
                }
                Some(_) => continue,
            };
            report.problem(&format!("{path}.{field}.{}", clip(name)), problem);
        }
    }
}

fn within_limits(report: &mut Report, path: &str, resources: &ResourceRequirements) {
    for (name, request) in resources.requests.iter().flatten() {
        let Some(limit) = resources.limits.as_ref().and_then(|limits| limits.get(name)) else { continue };
        // An invalid quantity was reported by `resources`.
        let (Some(least), Some(most)) = (thousandths(&request.0), thousandths(&limit.0)) else { continue };
        if least > most {
            let message = format!("`{}` is more than the limit, `{}`", clip(&request.0), clip(&limit.0));
            report.problem(&format!("{path}.requests.{}", clip(name)), message);
        }
    }
}

/// Parses a quantity such as `500m`, `1.5`, `256Mi` or `129e6` into thousandths, rounding up as Kubernetes
/// does.
fn thousandths(quantity: &str) -> Option<u128> {
    // More digits would overflow with the largest unit.
    const MAX_DIGITS: usize = 15;
    let end = quantity.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(quantity.len());
    let (number, unit) = quantity.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = [whole, fraction].concat();
    let thousand = |power: u32| 1_000_u128.pow(power);
    let binary = |power: u32| 1_000_u128 << (10 * power);
    let unit = match unit {
        "m" => 1,
        "" => thousand(1),
        "k" => thousand(2),
        "M" => thousand(3),
        "G" => thousand(4),
        "T" => thousand(5),
        "P" => thousand(6),
        "E" => thousand(7),
        "Ki" => binary(1),
        "Mi" => binary(2),
        "Gi" => binary(3),
        "Ti" => binary(4),
        "Pi" => binary(5),
        "Ei" => binary(6),
        other => {
            let power: u32 = other.strip_prefix(['e', 'E'])?.parse().ok()?;
            1_000 * Some(power).filter(|power| *power <= 18).map(|power| 10_u128.pow(power))?
        }
    };
    let number: u128 = Some(digits).filter(|digits| digits.len() <= MAX_DIGITS)?.parse().ok()?;
    Some((number * unit).div_ceil(10_u128.pow(fraction.len() as u32)))
}

fn toleration(report: &mut Report, path: &str, toleration: &Toleration) {
    let Toleration { key, operator, effect, value, .. } = toleration;
    let given = |text: &Option<String>| text.clone().unwrap_or_default();
    word(report, &format!("{path}.operator"), "operator", &given(operator), &OPERATORS);
    word(report, &format!("{path}.effect"), "effect", &given(effect), &EFFECTS);
    let is_any = given(operator) == "Exists";
    if is_any && !given(value).is_empty() {
        report.problem(
            &format!("{path}.value"),
            "`operator: Exists` matches every value: remove one of the two",
        );
    }
    if given(key).is_empty() {
        if !is_any {
            report.problem(
                &format!("{path}.key"),
                "is missing: only `operator: Exists` tolerates taints of any key",
            );
        }
    } else {
        label_name(report, &format!("{path}.key"), &given(key));
    }
}

fn spread(report: &mut Report, path: &str, spread: &TopologySpreadConstraint) {
    if spread.max_skew < 1 {
        report.problem(
            &format!("{path}.maxSkew"),
            "must be 1 or more: it is the largest allowed difference in the number of pods",
        );
    }
    if spread.topology_key.is_empty() {
        let message = "is missing: write for example `topologyKey: kubernetes.io/hostname`";
        report.problem(&format!("{path}.topologyKey"), message);
    } else {
        label_name(report, &format!("{path}.topologyKey"), &spread.topology_key);
    }
    let path = format!("{path}.whenUnsatisfiable");
    if spread.when_unsatisfiable.is_empty() {
        report.problem(&path, "is missing: write `ScheduleAnyway`, or `DoNotSchedule`");
    }
    word(report, &path, "value", &spread.when_unsatisfiable, &UNSATISFIABLE);
}

/// Checks that `found` is either empty or one of `known`.
fn word(report: &mut Report, path: &str, what: &str, found: &str, known: &[&str]) {
    if !found.is_empty() && !known.contains(&found) {
        report.problem(path, suggest::unknown(what, found, known));
    }
}

fn not_ours(report: &mut Report, path: &str, key: &str) {
    if key.starts_with(OUR_DOMAIN) || OUR_LABELS.contains(&key) {
        report.problem(path, "is reserved, since netsplit finds its pods by it: choose another name");
    }
}

/// Checks the name of a label, such as `team` or `example.com/team`.
fn label_name(report: &mut Report, path: &str, key: &str) {
    let (domain, name) = key.split_once('/').map_or((None, key), |(domain, name)| (Some(domain), name));
    if name.is_empty() || !is_label(name) || !domain.is_none_or(is_domain) {
        let message = format!(
            "`{}` is not a label's name: write up to {MAX_LABEL} letters, digits, `-`, `_` and `.`, if needed after a domain, as in \
             `example.com/team`",
            clip(key)
        );
        report.problem(path, message);
    }
}

fn label_value(report: &mut Report, path: &str, value: &str) {
    if !is_label(value) {
        let value = clip(value);
        let message = format!(
            "`{value}` is not a label's value: write up to {MAX_LABEL} letters, digits, `-`, `_` and `.`, with a letter or a digit at both ends"
        );
        report.problem(path, message);
    }
}

fn object_name(report: &mut Report, path: &str, name: &str) {
    if name.is_empty() {
        report.problem(path, "is missing: write the object's name");
    } else if !is_domain(name) {
        report.problem(
            path,
            format!("`{}` is not an object's name: only a-z, 0-9, `-` and `.` are allowed", clip(name)),
        );
    }
}

/// Returns whether `text` is a valid label value. An empty text is valid.
fn is_label(text: &str) -> bool {
    let is_end = |end: Option<char>| end.is_none_or(|c| c.is_ascii_alphanumeric());
    text.len() <= MAX_LABEL
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && is_end(text.chars().next())
        && is_end(text.chars().next_back())
}

fn is_domain(text: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty()
            && part.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
            && !part.starts_with('-')
            && !part.ends_with('-')
    };
    text.len() <= MAX_DOMAIN && text.split('.').all(is_part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantity_is_read_as_kubernetes_reads_it() {
        let rows: [(&str, Option<u128>); 20] = [
            ("500m", Some(500)),
            ("0.5", Some(500)),
            (".5", Some(500)),
            ("2", Some(2_000)),
            ("0.0001", Some(1)),
            ("1k", Some(1_000_000)),
            ("1Ki", Some(1_024_000)),
            ("1.5Gi", Some(1_610_612_736_000)),
            ("129e6", Some(129_000_000_000)),
            ("1E", Some(1_000_000_000_000_000_000_000)),
            ("", None),
            ("m", None),
            ("-1", None),
            ("1.2.3", None),
            ("64MB", None),
            ("1 Gi", None),
            ("1e99", None),
            ("1e", None),
            ("9999999999999999", None),
            ("999999999999999Ei", Some(999_999_999_999_999 * (1_000_u128 << 60))),
        ];
        for (text, expected) in rows {
            assert_eq!(thousandths(text), expected, "{text}");
        }
    }
}
