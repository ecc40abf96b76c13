//! Reads a testnet's `links`.

use crate::form::{Form, HasForm, list};
use crate::links::{BaseLinks, Matrix, MatrixRow};
use crate::read::matrix::MAX_ROWS;
use crate::report::Report;
use crate::tree::{Node, Value};

impl BaseLinks {
    /// Returns a form that fails as a whole if `regions` or `matrix` cannot be read, because the checks of
    /// the other fields depend on them.
    pub(crate) fn by_regions() -> Form<Self> {
        let read = |report: &mut Report, node: &Node, path: &str| {
            let links = Self::form().read(report, node, path)?;
            let is_known = |field| report.was_read(&format!("{path}.{field}"));
            (is_known("regions") && is_known("matrix")).then_some(links)
        };
        Form::new(read, || Self::form().schema())
    }
}

/// The schema allows only rows, because a Kubernetes object cannot refer to a file.
impl HasForm for Matrix {
    fn form() -> Form<Self> {
        // An unreadable row fails the whole list. Its regions are unknown, so their latency would otherwise
        // be reported as missing.
        let rows = || list("rows, or the name of a file", MAX_ROWS, MatrixRow::form).whole();
        let read = move |report: &mut Report, node: &Node, path: &str| match &node.value {
            Value::Scalar { text, .. } => Some(Self::File(text.clone())),
            _ => rows().read(report, node, path).map(Self::Rows),
        };
        Form::new(read, move || rows().schema())
    }
}
