//! Templates and expressions that need more memory than the operator has.

use netsplit_e2e::until;
use serde_json::json;

use crate::{
    extended::mock_chain::{chain, document, testnet, trigger},
    installed::{self, PATIENCE},
    namespaced::Namespaced,
};

#[test]
fn a_chain_that_needs_too_much_memory_harms_only_its_own_testnet() {
    let limit = ["operator.resources.limits.memory=512Mi"];
    let Some(place) = Namespaced::with_own_operator("memory", &limit) else { return };
    let here = &place.here;
    let until_reported = |condition: &str, field: &str| {
        until(&format!("{condition} reports the memory of {field}"), PATIENCE, || {
            let message = here.message("testnet/mock", condition);
            message.contains("MiB of memory") && message.contains(field)
        });
    };
    let mut chain = chain(here);
    chain["files"]["accounts"] = "{{ range(100000) | join('0' * 9000) }}".into();
    let mut testnet = testnet(1);
    testnet["load"] = json!({ "transfersPerSecond": "1/s" });
    // Each of these expressions joins 900 MB while its field is the trigger. The first trigger is `height`.
    let zero = |field: &str| format!("(range(get('/{field}')) | join('0' * 9000) | length)");
    chain["height"] = format!("get('/') + {}", zero("height")).into();
    chain["block"]["id"] = format!("'block-' ~ height ~ {}", zero("block.id")).into();
    chain["block"]["transactions"] = "[]".into();
    chain["produce"] = zero("produce").into();
    chain["send"] = format!("unique ~ {}", zero("send")).into();
    here.namespace.apply(&document("Chain", &chain));
    here.namespace.apply(&document("Testnet", &testnet));
    here.namespace.apply(&installed::testnet("quickstart", 2, ""));
    until_reported("Accepted", "accounts");
    here.wait_for("testnet/quickstart", "condition=Ready");

    chain["files"]["accounts"] = "none".into();
    here.namespace.apply(&document("Chain", &chain));
    until_reported("Ready", "for height");
    trigger(here, "nothing");
    here.wait_for("testnet/mock", "condition=Ready");
    for field in ["send", "produce", "block.id", "height"] {
        trigger(here, field);
        until_reported("ExpressionsUsable", &format!("for {field}"));
    }
    here.assert_chain_makes_progress("other");
    let restarts = "--output=jsonpath={.items[*].status.containerStatuses[*].restartCount}";
    assert_eq!(
        here.namespace.ok(&["get", "pods", "--selector=app.kubernetes.io/name=netsplit", restarts]),
        "0"
    );
}
