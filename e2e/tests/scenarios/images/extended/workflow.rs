//! The workflow with which the CI guide begins.

use std::path::Path;

use netsplit_e2e::{Builder, Edit as _, Lab, document};
use serde_json::{Value, json};

use super::quick_testnet;
use crate::{
    chains::read,
    everywhere::Place as _,
    here::Here,
    images::{PERL, software_in},
};

/// buildah and podman take the place of Docker, and the search is cut to one run.
#[test]
fn the_commands_of_the_ci_guide_take_a_new_image_to_a_verdict_and_a_search() {
    let guide = read("docs/guides/ci.md");
    let workflow = guide.split("```").nth(1).unwrap();
    let steps = |program: &str| -> Vec<&str> {
        let commands = workflow.lines().filter_map(|line| line.trim().strip_prefix("- run: "));
        commands.filter_map(|command| command.strip_prefix(program)).collect()
    };
    let image = steps("docker build --tag ")[0].strip_suffix(" .").unwrap();
    let [run, explore] = steps("netsplit ")[..] else { panic!("{workflow}") };

    let (place, builder) = (Here::of(Lab::new().with_images()), Builder::new());
    let lab = place.lab();
    builder.build(image, &[(Path::new(PERL), "usr/bin/node-perl".to_owned())], "USER 1000");
    builder.share_with(lab);
    let faults = json!([{ "at": "0s", "for": "1s", "kill": ["v"] }]);
    let expect = json!([{ "recover": { "within": "1m" } }]);
    let crash = json!({ "testnet": "points", "settle": "0s", "faults": faults, "expect": expect });
    lab.write("faults.yaml", &(quick_testnet(&place, image) + &document("Experiment", "crash", &crash)));

    for command in [run, &explore.edited("--for 10m", "--for 1s --kinds kill --lengths 1s")] {
        lab.ok(&command.split(' ').collect::<Vec<_>>());
    }
    let result =
        |file: &str| -> Value { std::fs::read_to_string(lab.work().join(file)).unwrap().parse().unwrap() };
    assert!(software_in(&result("out/run/report.json"), image)["digest"].is_string());
    assert_eq!(result("out/explore/explore.json")["phase"], "Passed");
    lab.assert_nothing_left();
}
