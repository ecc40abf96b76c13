//! Files that nodes share.

use std::fs;

use netsplit_e2e::{Edit as _, exit, until, until_some};

use super::{Place, peers::passes_and_stays_up};

/// A testnet in which the only path from `origin` to `far` leads through `middle`.
const LINE: &str = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: line}
spec:
  consensus: {bft: {blockTime: 200ms}}
  nodes:
    - {name: middle, role: validator}
    - {name: origin, role: full}
    - {name: far, role: full}
    - {name: liar, role: full, byzantine: lie}
  topology: star
  files: {download: 16mbit, disk: 15MB}
";

pub fn leechers_get_little(place: &impl Place) {
    // `honestKeep` compares two durations, which vary on a shared machine. The tests of `node/files` require
    // 90 % under virtual time.
    passes_and_stays_up(
        place.lab(),
        &include_str!("../../../examples/files.yaml")
            .edited("honestKeep: 90%", "honestKeep: 75%")
            .edited("40MB", "25MB"),
    );
    assert!(place.lab().report("report.html").contains("leechers got"));
}

pub fn a_download_outlasts_a_liar_a_cut_and_a_crash(place: &impl Place) {
    let lab = place.lab();
    lab.ok(&["up", "-f", &lab.write("line.yaml", LINE), "--detach"]);
    let text = (0..1_500_000).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
    let printed = lab.ok(&["files", "add", &lab.write("numbers.txt", &text), "--nodes", "origin,liar"]);
    let id = printed.trim();
    assert_eq!(
        lab.run(&["files", "add", &lab.write("too-much.txt", &text[1..]), "--nodes", "origin"]).code,
        Some(exit::USAGE)
    );

    let stored = || lab.json(&["files", "list", "--nodes", "far"])["files"][0]["bytes"].as_u64();
    let get = lab.start(&["files", "get", &id[..8], "--nodes", "far", "--output", "copy.txt"]);
    until("a part has arrived", place.limit(), || stored() > Some(500_000));
    lab.ok(&["cut", "far", "middle"]);
    let before = stored();
    lab.ok(&["restart", "far-0", "--kill"]);
    assert!(Some(until_some("the node is back", place.limit(), stored)) >= before);
    lab.ok(&["heal"]);
    let ended = get.wait(4 * place.limit());
    assert!(fs::read_to_string(lab.work().join("copy.txt")).is_ok_and(|copy| copy == text), "{ended:#?}");
    assert!(lab.ok(&["logs", "middle-0"]).contains("wrong piece of a file"));
    assert_eq!(lab.ok(&["files", "get", id, "--nodes", "far", "--output", "-"]), text);
    lab.ok(&["files", "rm", id, "--nodes", "far"]);
    assert_eq!(stored(), None);
}
