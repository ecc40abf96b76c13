//! Experiments from their first step to the verdict, in simulated worlds.

mod callers;
mod checks;
mod clocks;
mod disks;
mod endings;
mod evidence;
mod expectations;
mod forks;
mod laggards;
mod late_reads;
mod links;
mod node_faults;
mod overload;
mod pace;
mod preview;
mod proven_misses;
mod reasons;
mod restarts;
mod shutdowns;
mod stored;
mod timelines;
mod turns;
mod upgrades;
mod validity;
mod world;
