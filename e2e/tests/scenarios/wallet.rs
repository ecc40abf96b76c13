//! Scenarios in which users send, trade and swap tokens, and call contracts.

use netsplit_e2e::{Lab, Testnet};

use crate::{everywhere::wallet, here::Here};

mod extended {
    use super::*;

    #[test]
    fn people_trade_and_call_contracts_beside_a_mixed_load() {
        wallet::people_trade_and_call_contracts_beside_a_mixed_load(&Here::new());
    }

    /// `make test-all` runs examples/swap.sh, which disturbs swaps and waits for their locks to expire.
    #[test]
    fn two_parties_swap_tokens_between_two_chains() {
        let lab = Lab::new();
        let wallet = |line: &str| lab.ok(&["wallet"].into_iter().chain(line.split(' ')).collect::<Vec<_>>());
        wallet("new alice");
        wallet("new bob");
        for (testnet, token) in [("east", "100GOLD --from alice"), ("west", "100TIN --from bob")] {
            let file = lab.write("testnet.yaml", &Testnet { validators: 1, ..Testnet::new(testnet) }.yaml());
            lab.ok(&["up", "-f", &file, "--detach"]);
            wallet(&format!("send alice 1000 -t {testnet}"));
            wallet(&format!("send bob 1000 -t {testnet}"));
            wallet(&format!("create {token} -t {testnet}"));
        }

        let swap =
            |party: &str, line: &str| wallet(&format!("swap {line} --from {party} -t east --with west"));
        let offered = swap("alice", "offer bob 10GOLD 30TIN --for 1h");
        let id = offered
            .lines()
            .find_map(|line| line.strip_prefix("created"))
            .expect("the offer has an id")
            .trim();
        swap("bob", &format!("accept {id} 10GOLD 30TIN"));
        for party in ["alice", "bob"] {
            let finished = swap(party, &format!("finish {id}"));
            assert!(finished.lines().any(|line| line == "swapped"), "{party}: {finished}");
        }
        for (account, holds) in [("alice -t west", " 30 TIN\n"), ("bob -t east", " 10 GOLD\n")] {
            let balance = wallet(&format!("balance {account}"));
            assert!(balance.contains(holds), "{account}: {balance}");
        }
    }
}
