//! Selects the lines of a log around a failure. Logs share no format for times, so the places are found by
//! their content.

use std::collections::BTreeSet;

use netsplit_backend::split_tag;
use netsplit_plan::experiment::ProcessExit;

use super::{COMPARED_WIDTH, PANIC_STARTS, is_error, plain};

/// The number of lines that are shown before and after each place.
const BEFORE: usize = 3;
const AFTER: usize = 6;
/// Abbreviated levels of errors, as btcd, the Cosmos SDK, geth and older releases of etcd write them.
const SHORT_LEVELS: [&str; 6] = ["[ERR]", "[CRT]", " ERR ", "CRIT ", " E | ", " C | "];
/// Errors that are at most this many lines apart belong together.
const BURST_GAP: usize = 20;
/// A shorter line may be part of the quoted one by chance.
const SHORTEST_QUOTE: usize = 12;

/// Returns numbered lines from three places: the likeliest sign of the failure, the node's last exit, and the
/// end of the log. `quoted` is the line that the failure quotes, and may be empty.
pub(crate) fn excerpt(log: &str, quoted: &str, exit: Option<&ProcessExit>) -> Vec<String> {
    let (numbers, lines): (Vec<usize>, Vec<String>) =
        (1..).zip(log.lines().map(plain)).filter(|(_, line)| !line.trim().is_empty()).unzip();
    let last = |fits: &dyn Fn(&str) -> bool| lines.iter().rposition(|line| fits(split_tag(line).1.trim()));
    let sign = last(&|line| PANIC_STARTS.iter().any(|start| line.contains(start)))
        .or_else(|| last(&|line| line.len() >= SHORTEST_QUOTE && quoted.contains(line)))
        .or_else(|| first_of_last_errors(&lines));
    let exit = exit.and_then(|exit| exit.lines.last()).and_then(|recorded| {
        let recorded = plain(recorded);
        let start: String = recorded.trim().chars().take(COMPARED_WIDTH).collect();
        last(&|line| line == recorded.trim()).or_else(|| last(&|line| line.contains(&start)))
    });
    let places = [sign, exit, lines.len().checked_sub(1)].into_iter().flatten();
    let shown: BTreeSet<usize> =
        places.flat_map(|place| place.saturating_sub(BEFORE)..lines.len().min(place + AFTER + 1)).collect();
    let mut excerpt = Vec::new();
    for &place in &shown {
        if place > 0 && !shown.contains(&(place - 1)) {
            excerpt.push("...".to_owned());
        }
        excerpt.push(format!("{}: {}", numbers[place], lines[place]));
    }
    excerpt
}

/// Returns where the last burst of errors begins. Its later errors are usually consequences of the first.
fn first_of_last_errors(lines: &[String]) -> Option<usize> {
    let has_error = |line: &str| is_error(line) || SHORT_LEVELS.iter().any(|level| line.contains(level));
    let errors: Vec<usize> =
        (0..lines.len()).filter(|place| has_error(split_tag(&lines[*place]).1)).collect();
    errors.chunk_by(|one, next| next - one <= BURST_GAP).next_back()?.first().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_without_a_panic_has_the_start_of_the_last_errors() {
        let line = |n: u32| if [5, 60, 75, 90].contains(&n) { "[ERR] no\n" } else { "[INF] yes\n" };
        let log: String = (1..=200).map(line).collect();
        assert_eq!(excerpt(&log, "", None)[1 + BEFORE], "60: [ERR] no");
    }

    #[test]
    fn an_excerpt_has_the_panic_the_last_exit_and_the_end() {
        let mut lines: Vec<String> = (1..=900).map(|n| format!("ERROR no block {n}.")).collect();
        let quoted = excerpt(&lines.join("\n"), "ERROR no block 70.", None);
        assert_eq!(quoted[1 + BEFORE], "70: ERROR no block 70.");

        lines[499] = "\u{1b}[31mpanic: no store".to_owned();
        let exit = serde_json::json!({
            "process": "node", "status": "killed (9)", "signal": 9, "cause": "killed", "lines": ["ERROR no block 200."],
        });
        let shown = excerpt(&lines.join("\n"), "", Some(&serde_json::from_value(exit).unwrap()));
        let numbers: Vec<u32> =
            shown.iter().filter_map(|line| line.split_once(':')?.0.parse().ok()).collect();
        assert_eq!(numbers, (197..=206).chain(497..=506).chain(897..=900).collect::<Vec<_>>());
        assert!(shown.iter().any(|line| line == "500: panic: no store"), "{shown:?}");
        assert!(excerpt("", "", None).is_empty());
    }
}
