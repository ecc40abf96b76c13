//! Compares addresses and transfers with those that wasmd 0.60.11 makes from the same keys, using
//! `keys import-hex`, `tx bank send --generate-only`, `tx sign --offline` and `tx encode`.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

const WITH_FEE: &str = "CokBCoYBChwvY29zbW9zLmJhbmsudjFiZXRhMS5Nc2dTZW5kEmYKK3dhc20xMHhjcXB6cmt5NmVmZjJnNTJxZHllNTN4a2s5anhrdnJ0dXRmZmcSK3dhc20xYTBxd3V6ZTJoODV6dzducXBzajNnYTB6OWdleXJnd3Bhcms4bjkaCgoFc3Rha2USATESZApOCkYKHy9jb3Ntb3MuY3J5cHRvLnNlY3AyNTZrMS5QdWJLZXkSIwohAxuExVZ7EmRAmV0+1aq6BWXXHhg0YEgZ/5wX9enV3QePEgQKAggBEhIKDAoFc3Rha2USAzUwMBDAmgwaQO9cgCZs8y1AKZOBd8I2OZW7cK2C+dT20d+BrjfqQnTQWjRV2X4oWW17bQogh0fAJswxcXY8VpWM8OH/OCFPkEQ=";
const WITHOUT_FEE: &str = "CokBCoYBChwvY29zbW9zLmJhbmsudjFiZXRhMS5Nc2dTZW5kEmYKK3dhc20xMHhjcXB6cmt5NmVmZjJnNTJxZHllNTN4a2s5anhrdnJ0dXRmZmcSK3dhc20xYTBxd3V6ZTJoODV6dzducXBzajNnYTB6OWdleXJnd3Bhcms4bjkaCgoFc3Rha2USATESWQpRCkYKHy9jb3Ntb3MuY3J5cHRvLnNlY3AyNTZrMS5QdWJLZXkSIwohAxuExVZ7EmRAmV0+1aq6BWXXHhg0YEgZ/5wX9enV3QePEgQKAggBGKwCEgQQwJoMGkB4t3rcDWGYMngQQfCV7DDnSScDnGUdJfgZ74KruNa/72JSPnPzc8tahdWlCYn17geK2RyugBtoiZosvCXnmhTK";
/// The hash with which a running node accepted [`WITH_FEE`].
const HASH: &str = "CCD22AE62D02C77EC4F9704C5A875D398D34C79B67660BA09690A43C43C4C982";
/// That node's answer about the sender, after two transactions.
const ANSWER: &str = "Cp0BCiAvY29zbW9zLmF1dGgudjFiZXRhMS5CYXNlQWNjb3VudBJ5Cit3YXNtMTB4Y3FwenJreTZlZmYyZzUycWR5ZTUzeGtrOWp4a3ZydHV0ZmZnEkYKHy9jb3Ntb3MuY3J5cHRvLnNlY3AyNTZrMS5QdWJLZXkSIwohAxuExVZ7EmRAmV0+1aq6BWXXHhg0YEgZ/5wX9enV3QePGAEgAg==";

fn account(byte: u8) -> Account {
    Account::new([byte; 32], Prefix::new("wasm").unwrap())
}

fn transfer(fee: u64, info: AccountInfo) -> Transaction {
    let settings = Settings { chain_id: "ours", denom: "stake", gas: 200_000, fee };
    account(1).sign(&settings, &[Message::Send { to: account(2).address(), amount: 1 }], info)
}

#[test]
fn transfers_have_the_same_bytes_as_those_of_wasmd() {
    assert_eq!(account(1).address(), "wasm10xcqpzrky6eff2g52qdye53xkk9jxkvrtutffg");
    let with_fee = transfer(500, AccountInfo { number: 1, sequence: 0 });
    assert_eq!(STANDARD.encode(with_fee.bytes), WITH_FEE);
    assert_eq!(hex::encode_upper(with_fee.hash), HASH);
    assert_eq!(STANDARD.encode(transfer(0, AccountInfo { number: 0, sequence: 300 }).bytes), WITHOUT_FEE);
}

#[test]
fn only_a_whole_answer_about_the_right_account_is_used() {
    let answer = STANDARD.decode(ANSWER).unwrap();
    let sender = account(1);
    assert_eq!(sender.info(&answer).unwrap(), AccountInfo { number: 1, sequence: 2 });
    assert!(matches!(account(2).info(&answer), Err(AnswerError::Address(_))));
    for length in 0..answer.len() {
        assert!(sender.info(&answer[..length]).is_err(), "{length}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn an_address_has_its_prefix_and_20_bytes(secret: [u8; 32], text in "[a-z0-9]{1,83}") {
        let account = Account::new(secret, Prefix::new(&text).unwrap());
        let (prefix, bytes) = bech32::decode(account.address()).unwrap();
        prop_assert_eq!((prefix.as_str(), bytes.len()), (text.as_str(), 20));
    }
}
