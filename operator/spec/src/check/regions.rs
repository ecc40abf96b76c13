//! Checks links whose latency depends on the regions of their nodes.

use std::collections::{BTreeMap, BTreeSet};

use super::{links, region_name};
use crate::links::{BaseLinks, Matrix, MatrixRow};
use crate::report::Report;
use crate::suggest;
use crate::table::Table;
use crate::testnet::Testnet;
use crate::wan;

/// The maximum number of missing pairs that a message lists.
const LISTED: usize = 4;
/// The costs of looking up a row and of copying it, in steps of the [allowance](crate::allowance).
const STEPS_TO_FIND: usize = 10;
const STEPS_TO_KEEP: usize = 80;

/// Checks a testnet's `links`. `with_nodes` is false if the nodes could not be read, which has already been
/// reported. `file` is the table from the testnet's matrix file, if that was read.
pub(crate) fn check(report: &mut Report, testnet: &Testnet, with_nodes: bool, file: Option<&Table>) {
    let Some(base) = &testnet.links else { return };
    let field = match (&base.regions, &base.matrix) {
        (None, None) => {
            links::check_base(report, "spec.links", &base.links);
            return;
        }
        (Some(_), None) => "regions",
        (_, Some(_)) => "matrix",
    };
    links::check_regional(report, "spec.links", &base.links);
    if base.links.latency.is_some() {
        report.problem(
            "spec.links.latency",
            format!("conflicts with `{field}`, which sets the latency of each link: remove one of them"),
        );
    }
    let check_nodes = |report: &mut Report, table: Option<&Table>| {
        if let Some(table) = table.filter(|_| with_nodes) {
            nodes(report, testnet, field, table);
        }
    };
    match (&base.regions, &base.matrix) {
        (Some(_), Some(_)) => {
            report.problem("spec.links.matrix", "conflicts with `regions`: remove one of them");
        }
        (Some(name), None) => {
            let pack = wan::table(name);
            if pack.is_none() {
                report.problem("spec.links.regions", suggest::unknown("pack", name, &wan::names()));
            }
            check_nodes(report, pack);
        }
        (None, Some(Matrix::Rows(rows))) => {
            let before = report.problems.len();
            check_rows(report, rows);
            let table = (report.problems.len() == before).then(|| Table::of(rows.clone()));
            check_nodes(report, table.as_ref());
        }
        (None, Some(Matrix::File(_)) | None) => check_nodes(report, file),
    }
}

fn check_rows(report: &mut Report, rows: &[MatrixRow]) {
    let mut seen: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for (n, row) in rows.iter().enumerate() {
        let path = format!("spec.links.matrix[{n}]");
        for (field, name) in [("from", &row.from), ("to", &row.to)] {
            if let Err(problem) = region_name(name) {
                report.problem(&format!("{path}.{field}"), problem);
            }
        }
        for (field, problem) in links::row_problems(&row.links) {
            report.problem(&format!("{path}.{field}"), problem);
        }
        if let Some(first) = seen.insert((&row.from, &row.to), n) {
            report.problem(
                &path,
                format!("has the same `from` and `to` as spec.links.matrix[{first}]: remove one of them"),
            );
        }
    }
}

/// Checks that every node has a region, and that every pair of regions with nodes has a latency.
fn nodes(report: &mut Report, testnet: &Testnet, field: &str, table: &Table) {
    let listed = table.regions();
    let mut used: BTreeSet<&str> = BTreeSet::new();
    for (n, group) in testnet.nodes.iter().enumerate() {
        let path = format!("spec.nodes[{n}]");
        // A region that could not be read is not missing.
        let region = format!("{path}.region");
        let is_of_region = |other: &str| other == path || other.starts_with(&region);
        if group.regions.is_empty()
            && group.count > 0
            && !report.problems.iter().any(|problem| is_of_region(&problem.path))
        {
            let example = listed.first().copied().unwrap_or("NAME");
            report.problem(
                &path,
                format!("has no `region`, which `links: {{{field}: ...}}` needs: write for example `region: {example}`"),
            );
        }
        let one = group.regions.len() == 1;
        for (k, name) in group.regions.iter().enumerate() {
            if table.knows(name) {
                // A group without nodes has no links.
                if group.count > 0 {
                    used.insert(name);
                }
            } else {
                let place = if one { "region".to_owned() } else { format!("regions[{k}]") };
                let message = report.allowance.unknown("region", name, &listed);
                report.problem(&format!("{path}.{place}"), message);
            }
        }
    }
    let pairs = used.len().pow(2).min(table.rows.len());
    if let Err(problem) = report.allowance.spend(listed.len() + STEPS_TO_FIND * pairs) {
        report.problem(&format!("spec.links.{field}"), problem);
        return;
    }
    let ends = used.iter().flat_map(|from| used.iter().map(move |to| (*from, *to)));
    let missing: Vec<String> = ends
        .filter(|(from, to)| from != to && !table.has_row(from, to))
        .take(LISTED + 1)
        .map(|(from, to)| format!("from `{from}` to `{to}`"))
        .collect();
    if !missing.is_empty() {
        let more = if missing.len() > LISTED { ", and more" } else { "" };
        let missing = missing[..missing.len().min(LISTED)].join(", ");
        report.problem(
            &format!("spec.links.{field}"),
            format!("has no latency {missing}{more}: each row is one direction"),
        );
    }
}

/// Keeps only the matrix rows of the regions that the testnet's groups use, so that the stored testnet stays
/// small. `file` is the table from the testnet's matrix file, if that was read.
pub(crate) fn retain_used_rows(report: &mut Report, testnet: &mut Testnet, file: Option<&Table>) {
    let Some(BaseLinks { matrix: Some(matrix), .. }) = &mut testnet.links else { return };
    let written = match matrix {
        Matrix::Rows(rows) => Some(Table::of(std::mem::take(rows))),
        Matrix::File(_) => None,
    };
    let Some(table) = written.as_ref().or(file) else { return };
    let named: BTreeSet<&str> =
        testnet.nodes.iter().flat_map(|group| &group.regions).map(String::as_str).collect();
    let most_kept = named.len().pow(2).min(table.rows.len());
    match report.allowance.spend(table.rows.len() + STEPS_TO_KEEP * most_kept) {
        Ok(()) => *matrix = Matrix::Rows(table.rows_among(&named).into_iter().cloned().collect()),
        Err(problem) => report.problem("spec.links.matrix", problem),
    }
}
