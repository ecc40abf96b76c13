//! The quality of links as a user writes it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::form::{Written, bits, selectors, some_name};
use crate::units::{self, Share};
use crate::wan;

/// The quality of a link. Where a field is absent, the link keeps the testnet's configured value; without
/// one, packets are left alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase", default)]
pub struct Links {
    /// One way, such as 20ms.
    #[serde(with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub latency: Option<Duration>,
    /// Largest deviation from the latency.
    #[serde(with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub jitter: Option<Duration>,
    /// Packets that are lost, such as 2%.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<Share>,
    /// Bits per second, such as 10mbit.
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    #[field(form = bits("a rate such as `10mbit`"))]
    pub rate: Option<u64>,
    /// Packets that arrive twice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicate: Option<Share>,
    /// Packets that skip the latency, and so overtake others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reorder: Option<Share>,
    /// Packets in which a bit is flipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub corrupt: Option<Share>,
}

impl Links {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The fields that are given, each with its value as a user writes it.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let share = |value: Option<Share>| value.map(|share| share.to_string());
        let all = [
            ("latency", self.latency.map(units::format_duration)),
            ("jitter", self.jitter.map(units::format_duration)),
            ("loss", share(self.loss)),
            ("rate", self.rate.map(units::format_bits)),
            ("duplicate", share(self.duplicate)),
            ("reorder", share(self.reorder)),
            ("corrupt", share(self.corrupt)),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

impl std::fmt::Display for Links {
    /// `latency 80ms, loss 2%`, in the units that are read back; `as they are` when nothing is given.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let given: Vec<String> = self.fields().map(|(name, value)| format!("{name} {value}")).collect();
        f.write_str(if given.is_empty() { "as they are" } else { "" })?;
        f.write_str(&given.join(", "))
    }
}

/// The quality of every link of a testnet without a fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct BaseLinks {
    /// A pack of measured wide-area links, such as aws-cometbft-e2e. Every group needs a region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = some_name("a pack's name"))]
    pub regions: Option<String>,
    /// In place of a pack: your own figures, a row for each direction between two regions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matrix: Option<Matrix>,
    /// For every link, unless its row has another value.
    #[serde(flatten)]
    #[field(flatten)]
    pub links: Links,
}

impl BaseLinks {
    /// The rows of the pack or of the matrix; none if links do not depend on regions.
    pub fn rows(&self) -> Vec<MatrixRow> {
        match (&self.regions, &self.matrix) {
            (Some(name), _) => wan::table(name).map(|table| table.rows.clone()).unwrap_or_default(),
            (None, Some(Matrix::Rows(rows))) => rows.clone(),
            (None, Some(Matrix::File(_)) | None) => Vec::new(),
        }
    }
}

/// Links by region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Matrix {
    /// The name of a file that has not been read; a valid testnet has none.
    File(String),
    Rows(Vec<MatrixRow>),
}

/// Links from the nodes of one region to those of another one, or within a region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct MatrixRow {
    /// The region that sends.
    #[field(need = "from: eu-west-1", form = some_name("a region's name"))]
    pub from: String,
    /// The region that receives.
    #[field(need = "to: eu-west-1", form = some_name("a region's name"))]
    pub to: String,
    #[serde(flatten)]
    #[field(flatten)]
    pub links: Links,
}

/// A change of every link from one set of nodes to another, both ways unless `one_way`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct LinkChange<N = String> {
    /// Nodes or groups.
    #[field(need = "from: [validator-0]", form = selectors())]
    pub from: Vec<N>,
    /// Nodes or groups.
    #[field(need = "to: [validator-1]", form = selectors())]
    pub to: Vec<N>,
    /// Changes only packets from `from` to `to`; false by default.
    #[serde(default)]
    #[field(or = false)]
    pub one_way: bool,
    #[serde(flatten)]
    #[field(flatten)]
    pub links: Links,
}
