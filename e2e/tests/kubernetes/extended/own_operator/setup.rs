//! A setup ceremony that loses its pod, its operator and finally its result.

use netsplit_e2e::{until, until_some};
use serde_json::json;

use crate::{
    extended::mock_chain::{document, testnet},
    installed::PATIENCE,
    namespaced::Namespaced,
    setup::{OF_SETUP, chain, perl, read, until_stalled},
};

#[test]
fn a_ceremony_has_one_result_whatever_is_replaced() {
    let Some(place) = Namespaced::with_own_operator("setup-takeover", &[]) else { return };
    let here = &place.here;
    let steps = [
        // This makes the result too large for one Secret.
        json!({ "each": r#"perl -e 'open F, ">large"; truncate F, 1500000'"# }),
        json!(r#"perl -e 'sleep 1 until -e "/tmp/go"'"#),
    ];
    here.namespace.apply(&document("Chain", &chain(here, &steps)));
    here.namespace.apply(&document("Testnet", &testnet(1)));
    let running_pod = || {
        until_some("the ceremony runs", PATIENCE, || {
            let running = "--field-selector=status.phase=Running";
            let name = "--output=jsonpath={.items[*].metadata.name}";
            Some(here.namespace.ok(&["get", "pods", OF_SETUP, running, name])).filter(|name| !name.is_empty())
        })
    };
    here.namespace.ok(&["delete", "pod", &running_pod()]);
    let pod = running_pod();
    let in_pod =
        |script| here.namespace.ok(&["exec", &pod, "--container=commands-0", "--", "/perl", "-e", script]);
    assert_eq!(in_pod("print grep -e, '/var/run/secrets', '/netsplit-job'"), "");
    let genesis = in_pod("sleep 1 until -s 'ceremony/genesis'; open F, 'ceremony/genesis'; print <F>");
    here.replace_operator();
    assert_eq!(here.namespace.ok(&["get", "statefulsets", "--output=name"]), "");
    in_pod("fork and exit; close STDOUT; close STDERR; sleep 1; mkdir '/tmp/go'");
    here.wait_for("testnet/mock", "condition=Ready");
    assert_eq!(read(here, "v-0", "genesis"), genesis);

    // The next operator has to rebuild the node's Secrets from the stored result.
    here.replace_operator();
    here.namespace.ok(&["delete", "secrets,pods", "--selector=netsplit.dev/group=v"]);
    until("the node has a new pod", PATIENCE, || here.uid("mock-v-0").is_some());
    here.wait_for("pod/mock-v-0", "condition=Ready");
    assert_eq!(read(here, "v-0", "genesis"), genesis);
    assert_eq!(perl(here, "v-0", "print -s 'large'"), "1500000");

    here.namespace.ok(&["delete", "secret", &format!("{pod}.result-0")]);
    here.replace_operator();
    until_stalled(here, "the stored result of `setup` is missing");
    assert_eq!(here.uid(&pod), None);
    assert_eq!(read(here, "v-0", "genesis"), genesis);
}
