//! Reads the quality of links.

use super::matrix::MAX_ROWS;
use super::tables::Tables;
use super::{Fields, duration, fields, list, text, unit};
use crate::links::{BaseLinks, Links, Matrix, MatrixRow};
use crate::report::Report;
use crate::tree::{Node, Value};
use crate::units;

pub(crate) const FIELDS: [&str; 7] = ["latency", "jitter", "loss", "rate", "duplicate", "reorder", "corrupt"];

/// Returns what could be read, and reports the rest.
pub(crate) fn read(report: &mut Report, fields: &Fields<'_>) -> Links {
    let mut time = |name: &str| {
        let node = fields.get(name)?;
        duration(report, node, &fields.path(name))
    };
    let (latency, jitter) = (time("latency"), time("jitter"));
    let mut share = |name: &str| {
        let node = fields.get(name)?;
        unit(report, node, &fields.path(name), "a share such as `2%`", units::parse_share)
    };
    let (loss, duplicate, reorder, corrupt) =
        (share("loss"), share("duplicate"), share("reorder"), share("corrupt"));
    let rate = fields.get("rate").and_then(|node| {
        unit(report, node, &fields.path("rate"), "a rate such as `10mbit`", units::parse_bits)
    });
    Links { latency, jitter, loss, rate, duplicate, reorder, corrupt }
}

/// Reads the links of a testnet. `tables` are those in the files that the text names, if they are to be
/// read now. `None` if `regions` or `matrix` cannot be read, which was reported.
pub(crate) fn read_base(report: &mut Report, node: &Node, tables: Option<&Tables<'_>>) -> Option<BaseLinks> {
    let known: Vec<&str> = ["regions", "matrix"].into_iter().chain(FIELDS).collect();
    let base = fields(report, node, "spec.links", &known)?;
    let links = read(report, &base);
    let regions =
        base.get("regions").and_then(|node| text(report, node, &base.path("regions"), "a pack's name"));
    let matrix = base.get("matrix").and_then(|node| read_matrix(report, node, &base.path("matrix"), tables));
    // The rules of the other fields depend on these two, so both must be known.
    let whole = regions.is_some() == base.get("regions").is_some()
        && matrix.is_some() == base.get("matrix").is_some();
    whole.then_some(BaseLinks { regions, matrix, links })
}

fn read_matrix(report: &mut Report, node: &Node, path: &str, tables: Option<&Tables<'_>>) -> Option<Matrix> {
    if let Value::Scalar { text, .. } = &node.value {
        if let Some(tables) = tables {
            tables.read(report, node.line, path, text);
        }
        // Its rows are filled in once it is known which of them the testnet needs.
        return Some(Matrix::File(text.clone()));
    }
    let items = list(report, node, path, "rows, or the name of a file", MAX_ROWS)?;
    let before = report.problems.len();
    let rows: Vec<_> = items.into_iter().filter_map(|(path, item)| read_row(report, item, &path)).collect();
    // The regions of an unreadable row are not known: without this, its latency would be reported as missing.
    (report.problems.len() == before).then_some(Matrix::Rows(rows))
}

fn read_row(report: &mut Report, node: &Node, path: &str) -> Option<MatrixRow> {
    let known: Vec<&str> = ["from", "to"].into_iter().chain(FIELDS).collect();
    let row = fields(report, node, path, &known)?;
    let links = read(report, &row);
    let mut region = |field: &str| {
        let node = row.need(report, field, &format!("{field}: eu-west-1"))?;
        text(report, node, &row.path(field), "a region's name")
    };
    let (from, to) = (region("from"), region("to"));
    Some(MatrixRow { from: from?, to: to?, links })
}
