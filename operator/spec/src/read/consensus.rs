//! Reads a testnet's `consensus` and `blockTime`.

use std::time::Duration;

use super::document::field;
use super::{Fields, fields};
use crate::consensus::Consensus;
use crate::form::{Form, HasForm, Kinds, Written};
use crate::report::Report;
use crate::tree::{Node, Value};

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
            let message = "needs one of `bft`, `dpos` and `pow`: write for example `bft: {}`";
            report.problem(path, message);
        }
        return None;
    };
    kind.read(report, node, &outer.path(kind.word))
}

/// These fields of a testnet's `spec` together define its [`Consensus`].
#[derive(Written)]
pub(crate) struct ConsensusFields {
    /// The block time says how often the chain makes a block, such as 500ms. It is the pause between a final
    /// block and the next proposal, or with `pow` the mean time between blocks.
    block_time: Option<Duration>,
    /// The consensus says how the nodes agree on blocks. The default is `bft`.
    consensus: Option<Consensus>,
}

/// Combines `blockTime` and `consensus`, and reports a block time that is missing or set twice.
#[allow(clippy::needless_pass_by_value, reason = "the derived reader requires this signature")]
pub(crate) fn consensus_of(
    report: &mut Report,
    spec: &Fields<'_>,
    read: ConsensusFields,
) -> Option<Consensus> {
    let Some(written) = spec.get("consensus") else {
        // A misspelled `consensus` has been reported, and may contain the block time.
        if !spec.misspelled.iter().any(|name| name == "consensus") {
            spec.need(report, "blockTime", "blockTime: 500ms");
        }
        return read.block_time.map(|time| Consensus::default().with_block_time(time));
    };
    let consensus = read.consensus?;
    let word = consensus.as_str();
    let options = field(written, word)?;
    let has_own = field(options, "blockTime").is_some_and(|time| !matches!(time.value, Value::Null));
    let own_path = spec.path(&format!("consensus.{word}.blockTime"));
    if spec.get("blockTime").is_some() {
        if has_own {
            let message =
                format!("conflicts with `{own_path}`, which also sets the block time: remove one of them");
            report.problem(&spec.path("blockTime"), message);
        }
    } else if !has_own && !may_be_misspelled(spec, word, options) {
        match consensus {
            Consensus::Bft { .. } => {
                report.problem(&own_path, "is missing: write for example `blockTime: 500ms`");
            }
            Consensus::Pow { .. } => {
                report.problem(&own_path, "is missing: write for example `blockTime: 2s`");
            }
            Consensus::Dpos { .. } => {}
        }
    }
    Some(read.block_time.map_or(consensus, |time| consensus.with_block_time(time)))
}

/// Returns whether an unknown field, which has been reported, may stand for the block time. `options` is the
/// value of `consensus.<word>`.
fn may_be_misspelled(spec: &Fields<'_>, word: &str, options: &Node) -> bool {
    let (Some(kind), Value::Map(entries)) =
        (Consensus::KINDS.iter().find(|kind| kind.word == word), &options.value)
    else {
        return false;
    };
    let known = kind.known();
    spec.misspelled.iter().any(|name| name == "blockTime")
        || entries.iter().any(|entry| !known.contains(&entry.key.as_str()))
}
