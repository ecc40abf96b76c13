//! Resolves the node selectors of a manual fault into the fault's shape.

use netsplit_engine::faults::Shape;
use netsplit_proto::control::{AddFaultRequest, Selector};
use netsplit_spec::Testnet;

use crate::quality;

/// The error for a `heal` whose arguments match no fault.
pub const NO_SUCH_FAULT: &str = "no fault with these arguments is active: give all arguments of the command that injected it (see \
     `netsplit status`), or none to heal all manual faults";

/// Resolves a selector against a testnet. The error is a message for the user.
pub fn shape(testnet: &Testnet, selector: &Selector) -> Result<Shape, String> {
    match selector {
        Selector { pause: Some(side), .. } => Shape::pause(testnet, &side.nodes),
        Selector { kill: Some(side), .. } => Shape::kill(testnet, &side.nodes),
        Selector { power_off: Some(side), torn, .. } => Shape::power_off(testnet, &side.nodes, *torn),
        Selector { from: Some(from), to: Some(to), one_way, .. } => {
            Shape::cut(testnet, &from.nodes, &to.nodes, *one_way)
        }
        Selector { partition, .. } => {
            let sides: Vec<Vec<String>> = partition.iter().map(|side| side.nodes.clone()).collect();
            Shape::partition(testnet, &sides)
        }
    }
}

/// Returns the validated fault that a request describes.
pub fn requested(testnet: &Testnet, request: &AddFaultRequest) -> Result<Shape, String> {
    let shape = shape(testnet, &request.selector.clone().unwrap_or_default())?;
    let shape = match &request.quality {
        Some(configured) => shape.changed(quality::from_proto(configured))?,
        None => shape,
    };
    shape.names_every_node(testnet)?;
    testnet.allows_fault(&shape.kind())?;
    Ok(shape)
}

#[cfg(test)]
mod tests {
    use netsplit_proto::control::selector::Side;
    use netsplit_spec::Document;

    use super::*;

    fn testnet() -> Testnet {
        let text = include_str!("../../../examples/quickstart.yaml");
        match netsplit_spec::parse(text, "quickstart.yaml").unwrap().remove(0) {
            Document::Testnet(testnet) => testnet,
            _ => panic!("quickstart.yaml starts with its testnet"),
        }
    }

    fn partition(sides: &[&[&str]]) -> Selector {
        let side = |names: &&[&str]| Side { nodes: names.iter().map(ToString::to_string).collect() };
        Selector { partition: sides.iter().map(side).collect(), ..Selector::default() }
    }

    #[test]
    fn groups_and_nodes_become_the_same_shape_in_any_order() {
        let one = shape(&testnet(), &partition(&[&["validator"], &["full-1", "full-0"]])).unwrap();
        let all = ["validator-3", "validator-1", "validator-0", "validator-2"];
        let other = shape(&testnet(), &partition(&[&["full"], &all])).unwrap();
        assert_eq!(one, other);
        one.names_every_node(&testnet()).unwrap();
    }

    #[test]
    fn a_wrong_name_a_node_on_two_sides_and_a_missing_node_are_refused() {
        let typo = shape(&testnet(), &partition(&[&["validatr-0"], &["full"]])).unwrap_err();
        assert_eq!(typo, "unknown node or group `validatr-0`, did you mean `validator-0`?");
        let twice = shape(&testnet(), &partition(&[&["validator"], &["validator-1", "full"]])).unwrap_err();
        assert_eq!(twice, "validator-1 is on two sides: list it only once");
        let some = shape(&testnet(), &partition(&[&["validator-0"], &["validator-1"]])).unwrap();
        assert!(
            some.names_every_node(&testnet())
                .unwrap_err()
                .contains("validator-2, validator-3, full-0, full-1")
        );
    }

    /// `heal` receives the same selectors again, as the sides of a partition, regardless of which command
    /// injected the fault.
    #[test]
    fn a_random_pick_is_the_same_for_the_same_selector() {
        let words = [["validator/random:1"], ["role:full"]];
        let side = |names: &[&str; 1]| Side { nodes: names.map(str::to_owned).to_vec() };
        let cut = Selector { from: Some(side(&words[0])), to: Some(side(&words[1])), ..Selector::default() };
        let made = shape(&testnet(), &cut).unwrap();
        let Shape::Cut { from, to, .. } = &made else { panic!("{made:?}") };
        assert!(from.len() == 1 && from[0].starts_with("validator-"), "{made:?}");
        assert_eq!(to, &["full-0", "full-1"]);
        let healed = shape(&testnet(), &partition(&[&words[0], &words[1]])).unwrap();
        assert_eq!(healed.sides(), made.sides());
    }
}
