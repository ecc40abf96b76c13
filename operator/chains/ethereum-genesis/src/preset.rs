//! The constants of the presets that the genesis state depends on.

use alloy_primitives::hex;
use netsplit_ethereum_settings::Preset;

pub(crate) fn shuffle_rounds(preset: Preset) -> u8 {
    preset.choose(10, 90)
}

pub(crate) fn max_withdrawals(preset: Preset) -> usize {
    preset.choose(4, 16)
}

/// Returns `hash_tree_root(BeaconBlockBody())` of Electra and Fulu, which depends on the limits of the body's lists.
pub(crate) fn empty_body_root(preset: Preset) -> [u8; 32] {
    preset.choose(
        hex!("df89c8202680d48494ded9d70338458aa3f056a8e85e109e271d218552149b14"),
        hex!("ca4f98890bc98a59f015d06375a5e00546b8f2ac1e88d31b1774ea28d4b3e7d1"),
    )
}
