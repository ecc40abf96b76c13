//! A Chain's `transfers`, which describe the transactions that netsplit signs for a load.

use serde::{Deserialize, Serialize};

use crate::declaration::Declaration;
use crate::form::Written;
use crate::read::declaration::source;
use crate::report::Report;

/// The format of the transfers. A valid Chain sets exactly one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Transfers {
    /// Bank transfers of the Cosmos SDK, which are sent to CometBFT's RPC on the `api` port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cosmos: Option<CosmosTransfers>,
    /// Transfers of the native coin of an EVM chain, which are sent to the JSON-RPC API on the `api` port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ethereum: Option<EthereumTransfers>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct CosmosTransfers {
    /// A template for the chain ID of the genesis.
    #[field(need = "chainId: \"{{ testnet }}\"", form = source())]
    pub chain_id: String,
    /// A template for the Bech32 prefix of account addresses. If it is absent or empty, netsplit asks a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub address_prefix: Option<String>,
    /// A template for the denomination of the amount and of the fee.
    #[field(need = "denom: stake", form = source())]
    pub denom: String,
    /// A template for the gas limit of one transfer. The default is "200000".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub gas: Option<String>,
    /// A template for the fee of one transfer, as a whole number of `denom`, or `auto` to find one that the
    /// nodes accept. The default is "0".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub fee: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct EthereumTransfers {
    /// A template for the chain ID of the genesis.
    #[field(need = "chainId: \"1337\"", form = source())]
    pub chain_id: String,
    /// A template for the gas limit of one transfer. The default is "21000".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub gas: Option<String>,
    /// A template for the highest price of a unit of gas, in wei. The default is 1,000 gwei.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub max_fee: Option<String>,
    /// A template for the tip for a unit of gas, in wei. The default is 1 gwei.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub max_priority_fee: Option<String>,
    /// A template for a fixed price of a unit of gas, in wei. It selects transactions without EIP-1559.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub gas_price: Option<String>,
}

/// Checks `transfers`, and the fields of `block` that show whether a transaction has failed.
pub(crate) fn check(report: &mut Report, chain: &Declaration) {
    let block = &chain.block;
    let companions = [
        // Without the results, a gas limit that is too low would go unnoticed.
        ("transfers", chain.transfers.is_some(), "block.results", block.results.is_some()),
        ("block.results", block.results.is_some(), "block.transactions", block.transactions.is_some()),
        ("block.success", block.success.is_some(), "block.results", block.results.is_some()),
    ];
    for (field, is_given, needed, has_it) in companions {
        if is_given && !has_it && report.was_read(&format!("spec.{needed}")) {
            report.problem(&format!("spec.{field}"), format!("needs `{needed}`, too"));
        }
    }
    let Some(transfers) = &chain.transfers else { return };
    if chain.send.is_some() {
        report.problem("spec.transfers", "cannot be combined with `send`: remove one of them");
    }
    let was_read = report.was_read("spec.transfers.cosmos") && report.was_read("spec.transfers.ethereum");
    match (&transfers.cosmos, &transfers.ethereum) {
        (None, None) if was_read => {
            report.problem("spec.transfers", "names no format: add `cosmos` or `ethereum`");
        }
        (Some(_), Some(_)) => report.problem("spec.transfers", "names two formats: remove one of them"),
        (None, Some(EthereumTransfers { gas_price: Some(_), max_fee, max_priority_fee, .. }))
            if max_fee.is_some() || max_priority_fee.is_some() =>
        {
            let message = "cannot be combined with `maxFee` or `maxPriorityFee`: keep one kind of fee";
            report.problem("spec.transfers.ethereum.gasPrice", message);
        }
        _ => {}
    }
}
