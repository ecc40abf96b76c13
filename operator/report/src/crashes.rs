//! Renders the disk call at which each crash found its node.

use maud::{Markup, html};
use netsplit_outcome::Crash;
use netsplit_plan::experiment::DiskCall;
use netsplit_spec::MAIN_PROCESS;

pub fn render(crashes: &[Crash]) -> Markup {
    html! {
        @if !crashes.is_empty() {
            section {
                h2 { "Crash points" }
                p.note { "The call in bold never happened, and the crashed processes changed nothing in the node's folder after it." }
                table.timeline {
                    tr { th { "fault" } th { "node" } th { "phase" } th { "last calls" } }
                    @for crash in crashes {
                        tr {
                            td { (crash.fault) }
                            td { (crash.node) }
                            td { (crash.phase.as_str()) }
                            td {
                                @for earlier in &crash.earlier {
                                    div { (call(&earlier.call)) @if earlier.count > 1 { " (" (earlier.count) " times)" } }
                                }
                                b { (call(&crash.before)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn call(DiskCall { process, call, path, to }: &DiskCall) -> Markup {
    html! {
        (call.as_str()) " " code { (path) }
        @if let Some(to) = to { " to " code { (to) } }
        @if process != MAIN_PROCESS { " by " (process) }
    }
}
