//! Reads a testnet's `consensus`.

use super::fields;
use crate::consensus::Consensus;
use crate::form::{Form, HasForm, Kinds};
use crate::report::Report;
use crate::tree::Node;

impl HasForm for Consensus {
    fn form() -> Form<Self> {
        Form::new(read, Self::schema)
    }
}

fn read(report: &mut Report, node: &Node, path: &str) -> Option<Consensus> {
    let before = report.problems.len();
    let outer = fields(report, node, path, &Consensus::words())?;
    let mut given = Consensus::KINDS.iter().filter_map(|kind| Some((kind, outer.get(kind.word)?)));
    let (Some((kind, node)), None) = (given.next(), given.next()) else {
        if report.problems.len() == before {
            let message = "needs one of `bft`, `dpos` and `pow`: write for example `bft: {blockTime: 500ms}`";
            report.problem(path, message);
        }
        return None;
    };
    kind.read(report, node, &outer.path(kind.word))
}
