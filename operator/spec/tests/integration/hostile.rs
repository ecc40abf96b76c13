//! No text makes the parser panic, hang or grow.

use netsplit_spec::{Document, parse, validate, validate_testnet};
use proptest::prelude::*;

const SPLIT_BRAIN: &str = concat!(
    include_str!("../../../../examples/quickstart.yaml"),
    "---\n",
    include_str!("../../../../examples/split-brain.yaml")
);

/// Pieces that make a mutated file reach many branches of the parser.
const PIECES: [&str; 40] = [
    "\n",
    " ",
    "\t",
    ":",
    "- ",
    "[",
    "]",
    "{",
    "}",
    "&a ",
    "*a",
    "!!str ",
    "---\n",
    "? ",
    "<<: ",
    "\"",
    "'",
    "#",
    "|\n",
    ">-\n",
    "null",
    "~",
    "0",
    "-1",
    "99999999999999999999",
    "5s",
    "1e9",
    "validator",
    "full-7",
    "bridge",
    "isolate",
    "rest: ",
    "cut: ",
    "kind: Experiment",
    "expect: ",
    "stall: ",
    "\u{feff}",
    "\u{0}",
    "é",
    "\r\n",
];

#[derive(Clone, Debug)]
enum Edit {
    Insert(prop::sample::Index, usize),
    Delete(prop::sample::Index, usize),
    Repeat(prop::sample::Index, usize),
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![
        (any::<prop::sample::Index>(), 0..PIECES.len()).prop_map(|(at, piece)| Edit::Insert(at, piece)),
        (any::<prop::sample::Index>(), 1usize..40).prop_map(|(at, many)| Edit::Delete(at, many)),
        (any::<prop::sample::Index>(), 1usize..200).prop_map(|(at, many)| Edit::Repeat(at, many)),
    ]
}

fn mutate(edits: &[Edit]) -> String {
    let mut text: Vec<char> = SPLIT_BRAIN.chars().collect();
    for edit in edits {
        if text.is_empty() {
            break;
        }
        match edit {
            Edit::Insert(at, piece) => {
                let at = at.index(text.len());
                text.splice(at..at, PIECES[*piece].chars());
            }
            Edit::Delete(at, many) => {
                let at = at.index(text.len());
                let end = (at + many).min(text.len());
                text.drain(at..end);
            }
            Edit::Repeat(at, many) => {
                let at = at.index(text.len());
                let end = (at + many).min(text.len());
                let piece: Vec<char> = text[at..end].to_vec();
                text.splice(at..at, piece);
            }
        }
    }
    text.into_iter().collect()
}

/// Checks that an accepted text also passes validation, and that a refused one has problems on lines that
/// exist.
fn check(text: &str) {
    match parse(text, "m.yaml") {
        Err(problems) => {
            let lines = text.lines().count() as u32 + 1;
            assert!(problems.iter().next().is_some());
            for problem in &problems {
                assert!(!problem.message.is_empty() && problem.message.len() < 2_000, "{problem}");
                assert!(
                    problem.line.is_none_or(|line| (1..=lines).contains(&line)),
                    "{problem} of {lines} lines"
                );
            }
        }
        Ok(documents) => {
            assert!(!documents.is_empty());
            for document in &documents {
                match document {
                    Document::Testnet(testnet) => validate_testnet(testnet).expect("it was checked"),
                    Document::Chain(_) => {}
                    Document::Experiment(experiment) => {
                        let testnet = documents.iter().find_map(|document| match document {
                            Document::Testnet(testnet) if testnet.name == experiment.testnet => Some(testnet),
                            _ => None,
                        });
                        if let Some(testnet) = testnet {
                            validate(experiment, testnet).expect("it was checked");
                        }
                    }
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn mutated_files_are_accepted_or_refused(edits in prop::collection::vec(edit(), 1..8)) {
        check(&mutate(&edits));
    }

    #[test]
    fn any_text_is_accepted_or_refused(text in "\\PC{0,200}") {
        check(&text);
    }
}
