//! Runs the bundled chains `cosmos` and `ethereum-devnet` with real programs in pods, and the quick
//! start, which also needs the optimized build of netsplit.

use std::{env::consts::ARCH, time::Duration};

use netsplit_e2e::{Claim, exit, geth, prysm, wasmd};

use crate::{
    everywhere::Place as _,
    installed::{Installed, QUICKSTART, SPLIT_BRAIN},
    namespaced::Namespaced,
};

const GUIDE: &str = include_str!("../../../docs/guides/cosmos.md");
const RUN_LIMIT: Duration = Duration::from_mins(7);

/// This applies the same files that `netsplit run` uses, with their original links and limits.
#[test]
fn the_quickstart_passes_as_it_is_written() {
    let here = Installed::shared("quickstart");
    here.namespace.apply(QUICKSTART);
    here.wait_for("testnet/quickstart", "condition=Ready");
    here.namespace.apply(SPLIT_BRAIN);
    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Passed", "{status}");
}

/// The images have no shell, and the names that the commands of the guide give to the examples.
#[test]
fn the_cluster_commands_of_the_cosmos_guide_pass() {
    let Some(place) = Namespaced::new("cosmos") else { return };
    let built = wasmd();
    let library = format!("libwasmvm.{ARCH}.so");
    for (tag, program) in [("v1", "wasmd"), ("v2", "wasmd-v2")] {
        let [program, shared] = [program, library.as_str()].map(|name| built.with_file_name(name));
        let files = [(program.as_path(), "wasmd".to_owned()), (shared.as_path(), library.clone())];
        place.here.cluster.load_image(&format!("hub.example/wasmd:{tag}"), &files, "1025:1025");
    }
    // The volumes that the test cluster provisions ignore `fsGroup`, so the images' user could not write there.
    let _volumes = [0, 1, 2, 3].map(|node| {
        let name = format!("data-cosmos-upgrade-v-{node}");
        let namespace = &place.here.namespace.name;
        place.here.cluster.volume(&Claim { namespace, name: &name, class: "standard", size: "1Gi" })
    });
    let lab = place.lab();
    lab.write("cosmos.yaml", include_str!("../../../examples/cosmos.yaml"));
    lab.write("cosmos-upgrade.yaml", include_str!("../../../examples/cosmos-upgrade.yaml"));
    lab.write("cosmos-state-sync.yaml", include_str!("../../../examples/cosmos-state-sync.yaml"));
    let commands: Vec<_> =
        GUIDE.lines().filter_map(|line| line.strip_prefix("    netsplit --on kubernetes ")).collect();
    let files: Vec<_> = commands.iter().filter_map(|command| command.split(' ').nth(1)).collect();
    assert_eq!(files, ["cosmos.yaml", "cosmos-upgrade.yaml", "cosmos-state-sync.yaml"]);
    for command in commands {
        let words: Vec<_> = command.split_whitespace().map(|word| word.trim_matches('\'')).collect();
        let ended = lab.start(&words).wait(RUN_LIMIT);
        println!("{}{}", ended.stderr, ended.stdout);
        assert_eq!(ended.code, Some(exit::PASSED), "{command}");
        place.nothing_left();
    }
}

/// Each client has its own image and user, and no image has a shell.
#[test]
fn the_devnet_passes_a_split_with_an_image_for_each_client() {
    let Some([(_, beacon), (_, validator)]) = prysm() else { return };
    let Some(place) = Namespaced::new("devnet") else { return };
    for (name, program, user) in [
        ("geth", geth(), "0:0"),
        ("beacon-chain", beacon, "1000:1000"),
        ("validator", validator, "1001:1001"),
    ] {
        let image = format!("registry.example/{name}:v1");
        place.here.cluster.load_image(&image, &[(program.as_path(), name.to_owned())], user);
    }
    let lab = place.lab();
    let file = lab.write("ethereum-devnet.yaml", include_str!("../../../examples/ethereum-devnet.yaml"));
    // The default is for one machine, where no pod has to be scheduled and started.
    let parameters = "spec.chain.parameters={preset: minimal, startWithin: 90s, gethImage: 'registry.example/geth:v1', \
                      beaconImage: 'registry.example/beacon-chain:v1', validatorImage: 'registry.example/validator:v1'}";
    let ended = lab.start(&["run", &file, "--set", parameters]).wait(2 * RUN_LIMIT);
    println!("{}{}", ended.stderr, ended.stdout);
    assert_eq!(ended.code, Some(exit::PASSED));
    place.nothing_left();
}
