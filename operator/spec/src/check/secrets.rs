//! Checks the lists in `secrets`. A misspelled name would leave its value in every report.

use crate::{Declaration, Testnet, report::Report};

pub(super) fn of_chain(report: &mut Report, chain: &Declaration) {
    check(report, &chain.secrets, &names_in(chain).collect::<Vec<_>>());
}

pub(super) fn of_testnet(report: &mut Report, testnet: &Testnet) {
    if testnet.is_declaration_missing() {
        return;
    }
    let chains = testnet.declarations();
    let of_groups = testnet.nodes.iter().flat_map(|group| group.software.env.keys()).map(String::as_str);
    let known: Vec<&str> = chains.iter().flat_map(|chain| names_in(chain)).chain(of_groups).collect();
    check(report, &testnet.secrets, &known);
}

fn names_in(chain: &Declaration) -> impl Iterator<Item = &str> {
    let of_join = chain.join.iter().flat_map(|join| join.env.keys());
    let is_string = |parameter: &crate::Parameter| parameter.kind == crate::ParameterType::String;
    let strings = chain.parameters.iter().filter(move |(_, it)| is_string(it)).map(|(name, _)| name);
    chain.env.keys().chain(of_join).chain(strings).map(String::as_str)
}

fn check(report: &mut Report, listed: &[String], known: &[&str]) {
    for (n, name) in listed.iter().enumerate().filter(|(_, name)| !known.contains(&name.as_str())) {
        let message = if known.is_empty() {
            "names no variable and no string parameter: add it to `env`, or remove it".to_owned()
        } else {
            report.allowance.unknown("variable or string parameter", name, known)
        };
        report.problem(&format!("spec.secrets[{n}]"), message);
    }
}
