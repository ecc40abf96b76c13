//! The key, the recipient and [`EXAMPLE`] are from the example in <https://eips.ethereum.org/EIPS/eip-155>. All
//! other expected values were made by go-ethereum 1.17.10, with `types.SignNewTx` and the London signer.

use alloy_rlp::{Decodable as _, PayloadView};
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

const EXAMPLE: &str = "f86c098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a76400008025a028ef61340bd939bc2195fe537567866003e1a15d3c71ff63e1590620aa636276a067cbe9d8997f761aecb703304b3800ccf555c9f3dc64214b297fb1966a3b6d83";
const EXAMPLE_WITH_DYNAMIC_FEE: &str = "02f8730109843b9aca008504a817c800825208943535353535353535353535353535353535353535880de0b6b3a764000080c080a04e87ced8b47d801c979c6baa52bbd78b42c9db2515c9d1f473e06f65d49aaa90a02357671517c59544ebd95012d1988c102292eb570cc840ac9af72bb4c52e5edd";
const SECRET: [u8; 32] = [0x46; 32];
const GWEI: u128 = 1_000_000_000;
const LEGACY: Settings =
    Settings { chain_id: 1, amount: GWEI * GWEI, gas: 21_000, fee: Fee::Legacy { gas_price: 20 * GWEI } };
const DYNAMIC: Settings =
    Settings { fee: Fee::Dynamic { max_fee: 20 * GWEI, max_priority_fee: GWEI }, ..LEGACY };

fn transfer(settings: Settings, nonce: u64) -> Transaction {
    Account::new(SECRET).transfer(&settings, Address([0x35; 20]), nonce)
}

/// Returns the hashes of a legacy and of a dynamic transfer, whose amount and prices are all `wei`.
fn hashes(chain_id: u64, nonce: u64, gas: u64, wei: u128) -> [String; 2] {
    [Fee::Legacy { gas_price: wei }, Fee::Dynamic { max_fee: wei, max_priority_fee: wei }]
        .map(|fee| hex::encode(transfer(Settings { chain_id, amount: wei, gas, fee }, nonce).hash))
}

#[test]
fn the_address_is_the_one_that_geth_derives() {
    assert_eq!(Account::new(SECRET).address().to_string(), "0x9d8a62f656a8d1615c1294fd71e9cfb3e4855a4f");
}

#[test]
fn a_legacy_transfer_matches_the_example_of_eip_155() {
    assert_eq!(hex::encode(transfer(LEGACY, 9).bytes), EXAMPLE);
}

#[test]
fn a_dynamic_transfer_has_the_same_bytes_as_that_of_geth() {
    assert_eq!(hex::encode(transfer(DYNAMIC, 9).bytes), EXAMPLE_WITH_DYNAMIC_FEE);
}

#[test]
fn a_leading_zero_of_a_signature_is_left_out() {
    for (short, settings, nonce, hash) in [
        ("r", LEGACY, 132, "8fa91a9c0e63557a978074f87087bc86da02a0d78f52f4b555145729dff3c195"),
        ("s", LEGACY, 52, "e9a15d033bca709ac584fbacdb33f0f2ac99ec588374927d6f6adc3e53e498ee"),
        ("r", DYNAMIC, 83, "8fe4df79722a5c1422ffcfae3f9111563f52c7b445b581e12a610317bdc55f4a"),
        ("s", DYNAMIC, 188, "d6da23780134d717d3b29e51aa059ea38bbe8adec4ad381e6ddc0c8258549cfb"),
    ] {
        assert_eq!(hex::encode(transfer(settings, nonce).hash), hash, "{short} of {settings:?}");
    }
}

#[test]
fn the_smallest_and_the_largest_values_have_the_same_hashes_as_in_geth() {
    let smallest = [
        "9eb499db4a39fe71075cb525770b6b283d3afa9fe083e906a1c5d33eb6632d72",
        "df832e042b6a5c9c0d96c0013bfb83c57a1ee87d499910bc933909fd9c23e663",
    ];
    let largest = [
        "f5cf02b0fc755ab6e830ac2ff19881403731ac048a32a116d49030467f0d7575",
        "d79ca1c3a128ddad98e85a9bff46b04eda252c3ea9f738e331c604ef4a89f9f3",
    ];
    assert_eq!(hashes(1, 0, 0, 0), smallest);
    assert_eq!(hashes(u64::MAX, u64::MAX, u64::MAX, u128::MAX), largest);
}

#[test]
fn the_cost_counts_the_highest_price_and_does_not_overflow() {
    assert_eq!(LEGACY.max_cost(), Some(1_000_420_000 * GWEI));
    assert_eq!(DYNAMIC.max_cost(), LEGACY.max_cost());
    assert_eq!(Settings { amount: u128::MAX, ..LEGACY }.max_cost(), None);
    assert_eq!(Settings { fee: Fee::Legacy { gas_price: u128::MAX }, amount: 0, ..LEGACY }.max_cost(), None);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn a_transfer_decodes_to_its_values(to: [u8; 20], nonce: u64, amount: u128, shift in 0..128) {
        let amount = amount >> shift;
        for (settings, type_bytes, nonce_at, to_at, count) in [(LEGACY, 0, 0, 3, 9), (DYNAMIC, 1, 1, 5, 12)] {
            let signed = Account::new(SECRET).transfer(&Settings { amount, ..settings }, Address(to), nonce);
            let mut rest = &signed.bytes[type_bytes..];
            let payload = Header::decode_raw(&mut rest).unwrap();
            let PayloadView::List(mut items) = payload else { panic!("not a list") };
            prop_assert_eq!((items.len(), rest.len()), (count, 0));
            prop_assert_eq!(u64::decode(&mut items[nonce_at]), Ok(nonce));
            prop_assert_eq!(<[u8; 20]>::decode(&mut items[to_at]), Ok(to));
            prop_assert_eq!(u128::decode(&mut items[to_at + 1]), Ok(amount));
        }
    }
}
