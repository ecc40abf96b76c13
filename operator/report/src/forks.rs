//! Renders who mined the blocks, and draws the deepest forks as trees.

use maud::{Markup, html};
use netsplit_outcome::{Fork, Mining};

use super::html::{FINE, OFF};

const WIDTH: usize = 828;
const MARGIN: usize = 70;

pub fn render(mining: &Mining) -> Markup {
    html! {
        section {
            h2 { @if mining.miners.is_empty() { "Forks" } @else { "Mining" } }
            @if !mining.miners.is_empty() { (super::html::table(&crate::rows::MINER_COLUMNS, &crate::rows::miners(mining))) }
            @for fork in &mining.forks { (tree(fork)) }
            @if !mining.forks.is_empty() { small { "Each dot is a block, with the number of its transfers." } }
        }
    }
}

fn tree(fork: &Fork) -> Markup {
    let step = ((WIDTH - 2 * MARGIN) / (fork.lost.len() + 1)).min(60);
    let x = |place: usize| MARGIN + step * place;
    let branches = [("fine", FINE, "won", &fork.won, 30, 16), ("off", OFF, "lost", &fork.lost, 70, 94)];
    html! {
        figure {
            figcaption { (fork) }
            svg.graph viewBox=(format!("0 0 {WIDTH} 104")) width=(WIDTH) font-size="12" role="img" aria-label=(fork) {
                @for (class, colour, word, blocks, y, label) in branches {
                    path fill="none" class=(class) stroke=(colour) stroke-width="2" d=(format!("M{} 50L{} {y}H{}", x(0), x(1), x(blocks.len()))) {}
                    @for (block, place) in blocks.iter().zip(1..) {
                        circle cx=(x(place)) cy=(y) r=((step / 3).min(6)) { title { @if !block.miner.is_empty() { (block.miner) ", " } (block.id) } }
                        @if step >= 24 { text.tick x=(x(place)) y=(label) text-anchor="middle" { (block.transfers) } }
                    }
                    text.tick x=(x(blocks.len()) + 14) y=(y + 4) { (word) }
                }
                circle cx=(x(0)) cy="50" r="6" {}
                text.tick x=(x(0) - 12) y="54" text-anchor="end" {
                    @if fork.is_deeper { "earlier" } @else { "#" (fork.height) }
                }
            }
        }
    }
}
