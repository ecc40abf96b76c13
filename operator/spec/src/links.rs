//! The quality of links as a user writes it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::form::{Written, bits, selectors, some_name};
use crate::units::{self, Share};
use crate::wan;

/// The quality of a link. If a field is absent, the link keeps the testnet's value. If the testnet has none
/// either, that effect is not applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase", default)]
pub struct Links {
    /// The one-way delay, such as 20ms.
    #[serde(with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub latency: Option<Duration>,
    /// The largest deviation from the latency.
    #[serde(with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub jitter: Option<Duration>,
    /// The share of packets that are lost, such as 2%.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<Share>,
    /// The bandwidth limit in bits per second, such as 10mbit.
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    #[field(form = bits("a rate such as `10mbit`"))]
    pub rate: Option<u64>,
    /// The share of packets that arrive twice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicate: Option<Share>,
    /// The share of packets that skip the latency, and so overtake others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reorder: Option<Share>,
    /// The share of packets in which a bit is flipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub corrupt: Option<Share>,
}

impl Links {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the name of each field that is set, with its value as a user writes it.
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
    /// Writes a text such as `latency 80ms, loss 2%`, in units that can be parsed again. If no field is set,
    /// it writes `as they are`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let given: Vec<String> = self.fields().map(|(name, value)| format!("{name} {value}")).collect();
        f.write_str(if given.is_empty() { "as they are" } else { "" })?;
        f.write_str(&given.join(", "))
    }
}

/// The quality of a testnet's links while no fault is active.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct BaseLinks {
    /// The name of a bundled table of measured latencies between regions, such as aws-cometbft-e2e. Every
    /// group then needs a region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = some_name("a pack's name"))]
    pub regions: Option<String>,
    /// An alternative to `regions` with your own figures: one row for each direction between two regions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matrix: Option<Matrix>,
    /// The values that apply to every link, unless the link's row has its own.
    #[serde(flatten)]
    #[field(flatten)]
    pub links: Links,
}

impl BaseLinks {
    /// Returns the rows of the pack or the matrix, or no rows if the links do not depend on regions.
    pub fn rows(&self) -> Vec<MatrixRow> {
        match (&self.regions, &self.matrix) {
            (Some(name), _) => wan::table(name).map_or_default(|table| table.rows.clone()),
            (None, Some(Matrix::Rows(rows))) => rows.clone(),
            (None, Some(Matrix::File(_)) | None) => Vec::new(),
        }
    }
}

/// The quality of the links between regions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Matrix {
    /// The name of a file that has not been read yet. This variant never occurs in a valid testnet.
    File(String),
    Rows(Vec<MatrixRow>),
}

/// The quality of the links from one region to another, or within a region.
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

/// A change to every link between two sets of nodes. Both directions are changed unless `oneWay` is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct LinkChange<N = String> {
    /// The nodes or groups at one end of the links.
    #[field(need = "from: [validator-0]", form = selectors())]
    pub from: Vec<N>,
    /// The nodes or groups at the other end of the links.
    #[field(need = "to: [validator-1]", form = selectors())]
    pub to: Vec<N>,
    /// If true, only the packets from `from` to `to` are affected. The default is false.
    #[serde(default)]
    #[field(or = false)]
    pub one_way: bool,
    #[serde(flatten)]
    #[field(flatten)]
    pub links: Links,
}
