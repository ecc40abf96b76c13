//! Renders what each power loss took back, and by which rules.

use maud::{Markup, html};
use netsplit_outcome::PowerLoss;
use netsplit_spec::Renames;

/// With more power losses than this, their lists of files are collapsed.
const MAX_EXPANDED: usize = 8;

pub fn render(losses: &[PowerLoss]) -> Markup {
    // The rules for renames belong to the testnet, so all power losses have the same.
    let Some(first) = losses.first() else { return html! {} };
    html! {
        section {
            h2 { "Power losses" }
            p.note {
                "A file's data survives only if the file was synced, or was written back 30 s after its first unsynced change. "
                "With " code { "renames: " (first.renames.as_str()) } ", " (rule(first.renames))
                @if losses.iter().any(|loss| loss.torn_seed.is_some()) {
                    " With torn writes, a seed selects further changes that survive."
                }
            }
            table.timeline {
                tr { th { "fault" } th { "node" } th { "lost" } }
                @for loss in losses {
                    tr {
                        td { (loss.fault) }
                        td { (loss.node) }
                        td {
                            (files(loss, losses.len() <= MAX_EXPANDED))
                            @if let Some(seed) = loss.torn_seed { small { "torn with seed " (seed) } }
                        }
                    }
                }
            }
        }
    }
}

pub(crate) fn rule(renames: Renames) -> &'static str {
    match renames {
        Renames::Journal => {
            "any sync makes all earlier creations, removals and renames durable, as on ext4 and xfs."
        }
        Renames::Strict => {
            "a sync makes creations, removals and renames durable only up to the last one that concerns the \
             synced file or folder. POSIX allows that, but ext4 and xfs keep more."
        }
    }
}

fn files(loss: &PowerLoss, is_expanded: bool) -> Markup {
    let unit = if loss.bytes == 1 { "byte" } else { "bytes" };
    let total = match loss.files {
        0 => "nothing".to_owned(),
        1 => format!("{} {unit} in 1 file", loss.bytes),
        files => format!("{} {unit} in {files} files", loss.bytes),
    };
    let is_cut = (loss.lost.len() as u64) < loss.files
        || loss.lost.iter().map(|file| file.bytes).sum::<u64>() < loss.bytes;
    html! {
        @if loss.lost.is_empty() {
            (total)
        } @else {
            details open[is_expanded] {
                summary { (total) }
                @for file in &loss.lost { div.id { (file) } }
                @if is_cut { small { "Further changes are not listed." } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_outcome::{LostFile, LostKind, RunOutcome, sample};

    use super::*;

    #[test]
    fn the_page_names_the_rules_and_lists_what_was_lost() {
        let page = |power_losses| {
            crate::html::render(
                &RunOutcome { power_losses, ..sample::passed() },
                &crate::about::tests::about(),
            )
        };
        assert!(!page(Vec::new()).contains("Power losses"));
        let page = page(vec![PowerLoss {
            fault: "outage".to_owned(),
            node: "a".to_owned(),
            renames: Renames::Strict,
            torn_seed: Some(9),
            files: 2,
            bytes: 70,
            lost: vec![LostFile { path: "<wal>".to_owned(), what: LostKind::Bytes, bytes: 64, from: None }],
        }]);
        for part in
            ["renames: strict", "seed 9", "70 bytes in 2 files", "64 bytes of &lt;wal&gt;", "not listed"]
        {
            assert!(page.contains(part), "{part}: {page}");
        }
    }
}
