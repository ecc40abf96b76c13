//! Reduces a run's outcome until it fits into an object's status.

use netsplit_outcome::{LinkSnapshot, RunOutcome, Series};
use netsplit_plan::experiment::{Facts, Verdict};

/// The maximum number of heights in a reduced outcome, which take about 60 KiB.
const MAX_HEIGHTS: usize = 10_000;
/// The maximum number of links in all snapshots together, which take about 200 KiB.
const MAX_LINKS: usize = 1_200;
/// The maximum number of listed crash points of all nodes together, which take about 350 KiB.
const MAX_POINTS: usize = 3_000;
/// The maximum length of each text, in bytes. It is enough to name two sides of a hundred nodes each.
const MAX_TEXT: usize = 4_000;
/// The maximum size of a reduced outcome as JSON, in bytes. etcd accepts 1.5 MiB for an object, and the
/// status contains more than the outcome.
const MAX_BYTES: usize = 600_000;

/// Serializes the outcome as JSON that is small enough for a Kubernetes object.
///
/// The series of heights is thinned out, long texts are truncated, and long lists of links are cut, keeping
/// first the links that do not behave as configured. The larger the run, the less of each remains. All counts
/// are preserved.
pub fn to_json(outcome: &RunOutcome) -> serde_json::Result<String> {
    let mut part = 1;
    loop {
        let json = serde_json::to_string(&slimmer(outcome, part))?;
        if json.len() <= MAX_BYTES || part > MAX_TEXT {
            return Ok(json);
        }
        part *= 4;
    }
}

/// Returns a copy of the outcome that is reduced to the limits above, each divided by `part`.
fn slimmer(outcome: &RunOutcome, part: usize) -> RunOutcome {
    let heights = outcome.series.points.len() * outcome.nodes.len().max(1);
    let step = heights.div_ceil((MAX_HEIGHTS / part).max(1)).max(1);
    let points = outcome.series.points.iter().step_by(step).cloned().collect();
    let most = MAX_LINKS / part / outcome.links.len().max(1);
    let snapshot = |snapshot: &LinkSnapshot| {
        let mut links = snapshot.links.clone();
        if links.len() > most {
            links.sort_by_key(|link| link.problem.is_none());
            links.truncate(most);
        }
        LinkSnapshot { links, ..snapshot.clone() }
    };
    let mut slim = RunOutcome {
        series: Series { points },
        links: outcome.links.iter().map(snapshot).collect(),
        ..outcome.clone()
    };
    let most = MAX_POINTS / part / outcome.crash_points.len().max(1);
    for node in &mut slim.crash_points {
        node.unlisted_calls +=
            node.points.drain(most.min(node.points.len())..).map(|point| point.calls).sum::<u64>();
    }
    let most = MAX_TEXT / part;
    for fault in &mut slim.faults {
        shorten(&mut fault.description, most);
        shorten(&mut fault.evidence, most);
    }
    for line in slim.exits.iter_mut().flat_map(|event| &mut event.exit.lines) {
        shorten(line, most);
    }
    // The end of a script's output is kept, because it is the most informative part.
    for script in &mut slim.scripts {
        let start = script.output.ceil_char_boundary(script.output.len().saturating_sub(4 * most));
        if start > 0 {
            script.output.replace_range(..start, "(earlier output is left out)\n");
        }
    }
    let Verdict { expectations, problems, .. } = &mut slim.verdict;
    for result in expectations.iter_mut() {
        shorten(&mut result.detail, most);
        shorten_facts(&mut result.facts, most);
    }
    for problem in problems.iter_mut() {
        shorten(&mut problem.text, most);
        shorten_facts(&mut problem.facts, most);
    }
    slim.timeline.iter_mut().for_each(|event| shorten(&mut event.text, most));
    slim
}

/// Truncates the facts whose length a node or a script determines.
pub fn shorten_facts(facts: &mut Facts, most: usize) {
    facts.message.iter_mut().chain(&mut facts.series).for_each(|text| shorten(text, most));
}

/// Truncates a text to `most` bytes, and appends a note that says how many bytes are missing.
pub fn shorten(text: &mut String, most: usize) {
    if text.len() > most {
        let end = text.floor_char_boundary(most);
        let missing = text.len() - end;
        text.truncate(end);
        let rest = format!("... ({missing} more bytes)");
        text.push_str(&rest);
    }
}

#[cfg(test)]
mod tests {
    use netsplit_outcome::{FaultOutcome, LinkOutcome, NodeOutcome, sample};
    use netsplit_plan::experiment::TimelineEvent;

    use super::*;

    /// The run has a thousand nodes, and the maximum number of faults and events.
    #[test]
    fn the_largest_run_fits_into_an_object() {
        let nodes: Vec<String> = (0..1_000).map(|n| format!("validator-{n}")).collect();
        let mut outcome = sample::failed();
        let link = outcome.links[0].links[0].clone();
        let wrong = LinkOutcome { problem: Some("it lost 9 %".to_owned()), ..link.clone() };
        outcome.links[0].links = [vec![link; 2_000], vec![wrong]].concat();
        outcome.nodes = nodes
            .iter()
            .map(|name| NodeOutcome {
                name: name.clone(),
                final_height: 80,
                final_id: "c0ffee".repeat(10),
                peak_memory_bytes: Some(1 << 30),
                processes: Vec::new(),
            })
            .collect();
        let fault = FaultOutcome {
            description: nodes.join(",").repeat(40),
            links: 999_000,
            ..outcome.faults[0].clone()
        };
        outcome.faults = vec![fault; 100];
        let event = TimelineEvent { text: "what happened ".repeat(100), ..outcome.timeline[0].clone() };
        outcome.timeline = vec![event; 1_000];

        let json = to_json(&outcome).unwrap();
        assert!(json.len() <= MAX_BYTES, "{} bytes", json.len());
        let slim: RunOutcome = serde_json::from_str(&json).unwrap();
        assert_eq!((slim.verdict.phase, slim.faults.len()), (outcome.verdict.phase, 100));
        assert_eq!((slim.faults[99].links, slim.links[0].counts), (999_000, outcome.links[0].counts));
        assert!(slim.links[0].links[0].problem.is_some(), "the worst comes first");

        let usual = sample::passed();
        let whole = serde_json::to_string(&usual).unwrap();
        assert_eq!(to_json(&usual).unwrap(), whole, "nothing is left out of a small one");
    }
}
