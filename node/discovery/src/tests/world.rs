//! A simulated network that carries out the nodes' outputs without delay. The first node is the seed.

use std::collections::BTreeSet;

use netsplit_core::PublicKey;

use super::START;
use crate::{Config, Discovery, Millis, Output, Session, Stored, TICK};

/// The name of nodes that deliver nothing.
pub(super) const IDLE: &str = "idle";

pub(super) struct World {
    pub nodes: Vec<Discovery>,
    /// The side of the partition that each node is on. Only nodes on the same side reach each other.
    sides: Vec<usize>,
    /// The sessions, as pairs of the dialling node and the listening node.
    pub sessions: BTreeSet<(usize, usize)>,
    pub now: Millis,
    pub is_stalled: bool,
}

impl World {
    pub(super) fn of(configs: impl Iterator<Item = Config>) -> Self {
        let mut world = Self {
            nodes: Vec::new(),
            sides: Vec::new(),
            sessions: BTreeSet::new(),
            now: START,
            is_stalled: false,
        };
        configs.for_each(|config| world.join(config));
        world
    }

    pub(super) fn join(&mut self, config: Config) {
        self.nodes.push(Discovery::new(config, Stored::default(), self.now));
        self.sides.push(0);
    }

    pub(super) fn restart(&mut self, node: usize, config: Config) {
        let stored = Stored::from_bytes(&self.nodes[node].stored().to_bytes()).unwrap();
        self.end(|a, b| a == node || b == node);
        self.nodes[node] = Discovery::new(config, stored, self.now);
    }

    pub(super) fn split(&mut self, side: impl Fn(usize) -> usize) {
        self.sides = (0..self.nodes.len()).map(&side).collect();
        self.end(|a, b| side(a) != side(b));
    }

    pub(super) fn outbound(&self, node: usize) -> Vec<usize> {
        self.sessions.iter().filter(|(from, _)| *from == node).map(|(_, to)| *to).collect()
    }

    /// Returns the number of nodes that have a path to `node`, including `node` itself.
    pub(super) fn island(&self, node: usize) -> usize {
        let mut reached = BTreeSet::from([node]);
        while let Some((a, b)) =
            self.sessions.iter().find(|(a, b)| reached.contains(a) != reached.contains(b))
        {
            reached.extend([*a, *b]);
        }
        reached.len()
    }

    pub(super) fn run(&mut self, time: Millis) {
        for _ in 0..time / TICK {
            self.step(TICK);
        }
    }

    pub(super) fn step(&mut self, time: Millis) {
        self.now += time;
        for node in &mut self.nodes {
            node.tick(if self.is_stalled { 1 } else { self.now }, self.now);
        }
        while self.nodes.iter().any(|node| !node.outputs.is_empty()) {
            for node in 0..self.nodes.len() {
                for output in self.nodes[node].take_outputs() {
                    self.carry_out(node, output);
                }
            }
        }
    }

    pub(super) fn index(&self, key: &PublicKey) -> usize {
        self.nodes.iter().position(|node| node.own.key == *key).unwrap()
    }

    fn carry_out(&mut self, from: usize, output: Output) {
        let (sender, now) = (self.nodes[from].own.clone(), self.now);
        match output {
            Output::Datagram(address, bytes) => {
                let to = self.nodes.iter().position(|node| node.own.address == address);
                if let Some(to) = to.filter(|to| self.sides[*to] == self.sides[from]) {
                    self.nodes[to].datagram(sender.address, &bytes, now);
                }
            }
            Output::Gossip(key, bytes) => {
                let to = self.index(&key);
                self.nodes[to].gossip(&sender.key, &bytes, now);
            }
            Output::Dial { record, .. } => {
                let to = self.index(&record.key);
                if self.sessions.contains(&(to, from)) {
                    self.nodes[from].call_ended(&record.key, now);
                } else {
                    self.sessions.insert((from, to));
                    self.report([from, to]);
                }
            }
            Output::Disconnect(key) => {
                let to = self.index(&key);
                self.end(|a, b| (a, b) == (from, to) || (a, b) == (to, from));
            }
            Output::ResolveSeeds => {
                let seed = self.nodes[0].own.address;
                self.nodes[from].seeds_resolved(vec![seed], now);
            }
        }
    }

    fn end(&mut self, ends: impl Fn(usize, usize) -> bool) {
        let ended: Vec<_> = self.sessions.extract_if(.., |(a, b)| ends(*a, *b)).collect();
        for (from, to) in ended {
            let key = self.nodes[to].own.key;
            self.nodes[from].call_ended(&key, self.now);
            self.report([from, to]);
        }
    }

    fn report(&mut self, nodes: [usize; 2]) {
        for node in nodes {
            let session = |(from, to): &(usize, usize)| {
                let other = &self.nodes[from + to - node].own;
                Session {
                    key: other.key,
                    address: other.address.ip(),
                    is_outbound: *from == node,
                    has_served: other.name != IDLE,
                }
            };
            let up: Vec<_> =
                self.sessions.iter().filter(|(a, b)| *a == node || *b == node).map(session).collect();
            self.nodes[node].sessions(&up, self.now);
        }
    }
}
