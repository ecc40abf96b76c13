//! What people do with the chain, in pods.

use crate::{command_line::Namespaced, everywhere::wallet};

#[test]
fn people_trade_and_call_contracts_beside_a_mixed_load() {
    let Some(place) = Namespaced::new("wallet") else { return };
    wallet::people_trade_and_call_contracts_beside_a_mixed_load(&place);
}
