//! Draws the peer graph that formed, and its differences from the topology. The nodes are on a circle, in the
//! order of the spec.

use std::f64::consts::TAU;

use maud::{Markup, html};
use netsplit_outcome::{Edge, Edges, Graph, NodeOutcome};

use super::html::{FINE, OFF, SOFT, UNSURE};

const RADIUS: f64 = 190.0;
/// The maximum number of labelled nodes, since more labels would overlap. Each node still has its name as a
/// tooltip.
const MAX_LABELS: usize = 80;
/// The maximum number of differences of each kind that are listed by name.
const MAX_NAMED: usize = 10;

pub fn render(graph: &Graph, nodes: &[NodeOutcome]) -> Markup {
    let turn = |node: usize| (node as f64 + 0.5) / nodes.len() as f64 - 0.25;
    let point = |node: usize| {
        let (y, x) = (TAU * turn(node)).sin_cos();
        format!("{:.1} {:.1}", RADIUS * x, RADIUS * y)
    };
    let path = |edges: &Edges| {
        edges.listed.iter().map(|[a, b]| format!("M{}L{}", point(*a), point(*b))).collect::<Vec<_>>().concat()
    };
    let named = |edge: &Edge| edge.map(|node| nodes.get(node).map_or("?", |node| &node.name)).join(" ↔ ");
    let width = (10.0 / (graph.formed.listed.len() as f64).sqrt()).min(1.5);
    html! {
        section {
            h2 { "Peers" }
            p class=(if graph.is_as_asked() { "fine" } else { "off" }) { (graph) }
            @for (kind, edges) in [("missing (dashed)", &graph.missing), ("not in the topology", &graph.extra)] {
                @for edge in edges.listed.iter().take(MAX_NAMED) { small { (kind) ": " (named(edge)) } " " }
            }
            figure {
                svg.graph viewBox="-414 -290 828 580" width="828" font-size="12" role="img" aria-label=(graph) {
                    path.note d=(path(&graph.formed)) fill="none" stroke=(SOFT) stroke-width=(format!("{width:.2}")) {}
                    path.off d=(path(&graph.missing)) fill="none" stroke=(OFF) stroke-dasharray="5 4" {}
                    path.unsure d=(path(&graph.extra)) fill="none" stroke=(UNSURE) stroke-width="2" {}
                    @for (index, node) in nodes.iter().enumerate() {
                        // Labels on the left are flipped, so that none is upside down.
                        @let (side, flip, anchor) = if turn(index) > 0.25 { (-1.0, 180.0, "end") } else { (1.0, 0.0, "start") };
                        g transform=(format!("rotate({:.1})", 360.0 * turn(index) + flip)) {
                            circle cx=(side * RADIUS) fill=(FINE) r=((400 / nodes.len()).clamp(1, 6)) { title { (node.name) } }
                            @if nodes.len() <= MAX_LABELS {
                                text.tick x=(side * (RADIUS + 12.0)) y="4" text-anchor=(anchor) { (node.name) }
                            }
                        }
                    }
                }
            }
        }
    }
}
