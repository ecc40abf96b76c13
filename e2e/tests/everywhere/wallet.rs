//! Scenarios with tokens, the market and contracts, under a mixed load.

use netsplit_e2e::{Lab, exit, http_get, until};
use serde_json::Value;

use super::{Place, peers::passes_and_stays_up};

fn words(line: &str) -> Vec<&str> {
    ["wallet"].into_iter().chain(line.split(' ')).collect()
}

fn wallet(lab: &Lab, line: &str) -> Value {
    lab.json(&words(line))
}

fn created(lab: &Lab, line: &str) -> String {
    wallet(lab, line)["created"].as_str().expect("it creates something").to_owned()
}

fn fails(lab: &Lab, line: &str, code: i32, why: &str) {
    let ended = lab.run(&words(line));
    assert!(ended.code == Some(code) && format!("{ended:?}").contains(why), "{line}: {ended:#?}");
}

pub fn people_trade_and_call_contracts_beside_a_mixed_load(place: &impl Place) {
    let lab = place.lab();
    passes_and_stays_up(lab, include_str!("../../../examples/market.yaml"));
    assert!(
        ["calls", "trades"]
            .iter()
            .all(|kind| lab.report("report.html").contains(&format!("<td>{kind}</td>")))
    );
    let metrics =
        http_get(place.http(lab.status("market").node("validator-0")), "/metrics").unwrap_or_default();
    assert!(metrics.contains("netsplit_chain_failed_transactions_total 0\n"), "{metrics}");

    for line in ["new alice", "new bob", "send alice 1000", "send bob 1000", "create 100GOLD --decimals 2"] {
        wallet(lab, line);
    }
    fails(lab, "send bob 1000 --from alice", exit::USAGE, "account holds 1000");
    fails(lab, "send bob 1 --nonce 0", exit::USAGE, "nonce 0 was used");
    one_of_two_buyers_keeps_the_money(place);
    commands_at_once_all_arrive_and_price_and_fee_are_enough(place);
    a_contract_outlives_its_nodes_process(place);
}

fn one_of_two_buyers_keeps_the_money(place: &impl Place) {
    let lab = place.lab();
    let offer = created(lab, "offer 2.5GOLD 500");
    // The split keeps both orders pending, each on its own side.
    lab.ok(&["split", "validator-0,validator-1", "validator-2,validator-3"]);
    let buyers = ["--from alice --node validator-0", "--from bob --node validator-2"];
    let orders = buyers.map(|buyer| lab.start(&words(&format!("buy {offer} 1.5GOLD {buyer}"))));
    until("both have ordered", place.limit(), || {
        buyers.iter().all(|buyer| wallet(lab, &format!("balance {buyer}"))["nextNonce"] == 1)
    });
    lab.ok(&["heal"]);
    let codes = orders.map(|order| order.wait(2 * place.limit()).code);
    let coins =
        ["balance alice", "balance bob"].map(|line| wallet(lab, line)["balances"][0]["units"].as_u64());
    let mut endings = [(codes[0], coins[0]), (codes[1], coins[1])];
    endings.sort_unstable();
    assert_eq!(endings, [(Some(exit::PASSED), Some(699)), (Some(exit::FAILED), Some(999))]);
    assert_eq!(wallet(lab, "locks")["offers"][0]["id"], offer);
    wallet(lab, &format!("cancel {offer}"));
    assert_eq!(wallet(lab, "balance")["balances"][1]["text"], "98.5 GOLD");
    fails(lab, "burn 99GOLD", exit::USAGE, "has 98.5 GOLD, and needs 99 GOLD");
}

fn commands_at_once_all_arrive_and_price_and_fee_are_enough(place: &impl Place) {
    let lab = place.lab();
    wallet(lab, "new carol");
    // Each node reports the same next nonce.
    let sends = [0, 1, 2].map(|node| lab.start(&words(&format!("send carol 10 --node validator-{node}"))));
    for send in sends {
        let ended = send.wait(2 * place.limit());
        assert!(
            ended.code == Some(exit::PASSED) && ended.stderr.contains("sending transaction"),
            "{ended:#?}"
        );
    }
    fails(lab, "offer 30 1GOLD --from carol", exit::USAGE, "with its fee of 1 COIN");
    wallet(lab, "offer 29 1GOLD --from carol");
}

fn a_contract_outlives_its_nodes_process(place: &impl Place) {
    let lab = place.lab();
    std::fs::write(lab.work().join("counter.wasm"), include_bytes!("../../../contracts/wasm/counter.wasm"))
        .expect("the lab is writable");
    let counter = created(lab, "deploy counter.wasm 40");
    wallet(lab, &format!("call {counter} add 2"));
    fails(lab, &format!("call {counter} add 2 --fuel 20000"), exit::FAILED, "the fuel has run out");
    lab.ok(&["restart", "validator-0", "--kill"]);
    lab.above("market", lab.status("market").top(), place.limit());
    until("the node has the count", place.limit(), || {
        lab.run(&words(&format!("query {counter} get --node validator-0"))).stdout == "42\n"
    });
    assert_eq!(wallet(lab, &format!("show {counter}"))["events"][0]["values"][0], "42");
    lab.ok(&["cut", "validator-0", "validator-1,validator-2,validator-3"]);
    until("it is behind", place.limit(), || {
        lab.run(&words("balance --node validator-0")).stderr.contains("is behind")
    });
}
