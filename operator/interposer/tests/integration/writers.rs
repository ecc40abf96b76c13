//! Cuts the power while several threads write, under every combination of rules.

use std::{
    fs::File,
    os::unix::{fs::FileExt as _, process::ExitStatusExt as _},
};

use netsplit_interposer::model::NameRules;

use crate::lab::{Lab, memory_folder};

pub fn check(rounds: u64) {
    check_seeds(NameRules::Journal, 0..rounds / 2);
    check_seeds(NameRules::Strict, rounds / 2..rounds);
}

fn check_seeds(names: NameRules, seeds: std::ops::Range<u64>) {
    let disk = memory_folder();
    let lab = Lab::with(|config| {
        config.data = Some(disk.path().into());
        config.state = disk.path().join("state");
        config.names = names;
    });
    for name in ["0", "1"] {
        lab.put(name, &vec![0; 16 * 4096]);
    }
    let mut losses = 0;
    for seed in seeds {
        let mut guest = lab.start(lab.compile("writers", &[]), &[&seed.to_string()]);
        let mut synced: Vec<_> = guest.lines().take(20 + seed as usize * 37 % 200).collect();
        let torn_seed = (seed % 3 == 0).then_some(seed);
        let status = if seed % 7 == 0 {
            lab.power_off(torn_seed, || guest.kill())
        } else {
            lab.cut(&mut guest, torn_seed)
        };
        assert_eq!(guest.process.wait().unwrap().signal(), Some(9), "seed {seed}");
        assert_eq!(status.causes, [], "seed {seed}");
        losses += status.loss.unwrap().lost.len();
        synced.extend(guest.lines());
        for line in synced {
            let words: Vec<_> = line.split(' ').collect();
            let mut page = [0; 4096];
            File::open(lab.data.join(words[0]))
                .and_then(|file| file.read_exact_at(&mut page, words[1].parse::<u64>().unwrap() * 4096))
                .unwrap_or_else(|error| panic!("seed {seed} has lost {line}: {error}"));
            let oldest = page.as_chunks().0.iter().map(|bytes| u64::from_ne_bytes(*bytes)).min().unwrap();
            assert!(oldest >= words[2].parse().unwrap(), "seed {seed} has lost {line}, and left {oldest}");
        }
    }
    assert!(losses > 0, "no power loss has taken anything back");
}

#[test]
fn nothing_that_was_synced_is_lost() {
    check(40);
}
