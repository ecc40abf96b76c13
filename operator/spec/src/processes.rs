//! Decides which processes the nodes of a group run.
//!
//! Any code that lists a node's processes takes them from here, and never from the `sidecars` as they are written.

use crate::condition::Facts;
use crate::ports::NamedPort;
use crate::software::{MAIN_PROCESS, Sidecar};
use crate::{NodeGroup, Testnet};

/// The processes of each node of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Processes {
    /// The sidecars, in the order of their start.
    pub sidecars: Vec<ActiveEntry>,
    /// The entry that takes the place of `command` in a Chain without one. It runs as [`MAIN_PROCESS`].
    pub own: Option<ActiveEntry>,
}

/// An entry of `sidecars` that applies to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveEntry {
    pub written: Sidecar,
    /// Whether the entry is in the group's list, and not in the Chain's.
    pub is_of_group: bool,
    /// The entry's position in that list.
    pub index: usize,
}

impl Processes {
    /// Returns all active entries, in the order of their start.
    pub fn entries(&self) -> impl Iterator<Item = &ActiveEntry> + Clone {
        self.sidecars.iter().chain(&self.own)
    }

    /// Returns the names under which the processes run, in the order of their start.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.sidecars.iter().map(|entry| entry.written.name.as_str()).chain([MAIN_PROCESS])
    }

    /// Returns the name under which a process runs, given the name that a user has written.
    pub fn running_name<'a>(&self, name: &'a str) -> Option<&'a str> {
        if self.own.as_ref().is_some_and(|own| own.written.name == name) {
            return Some(MAIN_PROCESS);
        }
        self.names().any(|known| known == name).then_some(name)
    }

    /// Returns the path at which these nodes serve metrics on a port, if they do.
    pub fn metrics_path<'a>(&'a self, port: &'a NamedPort) -> Option<&'a str> {
        let Some(process) = port.process.as_deref().filter(|name| *name != MAIN_PROCESS) else {
            return port.metrics_path.as_deref();
        };
        let entry = self.entries().find(|entry| entry.written.name == process)?;
        entry.written.metrics_path.as_deref().or(port.metrics_path.as_deref())
    }
}

impl Testnet {
    /// Returns the processes of a group's nodes. A condition with an error does not hold, and validation reports it.
    pub fn processes_of(&self, group: &NodeGroup) -> Processes {
        let chain = self.declaration_of(group);
        let facts = chain.as_deref().map(|chain| Facts::of(chain, self, group));
        let active = |entries: &[Sidecar], is_of_group| -> Vec<ActiveEntry> {
            let holds = |(condition, facts): (&String, &Facts<'_>)| facts.satisfy(condition) == Ok(true);
            let all = entries.iter().enumerate();
            all.filter(|(_, entry)| entry.condition.as_ref().zip(facts.as_ref()).is_none_or(holds))
                .map(|(index, entry)| ActiveEntry { written: entry.clone(), is_of_group, index })
                .collect()
        };
        let listed = chain.as_ref().map_or(&[][..], |chain| &chain.sidecars);
        let of_chain = active(listed, false);
        // A replacement takes the place of the active entry with its name, or else that of the first one.
        let place_of = |name: &str| {
            let replaced = of_chain.iter().find(|entry| entry.written.name == name);
            replaced.map(|entry| entry.index).or_else(|| listed.iter().position(|entry| entry.name == name))
        };
        let (mut placed, mut added) = (Vec::new(), Vec::new());
        for entry in active(&group.software.sidecars, true) {
            match place_of(&entry.written.name) {
                Some(place) => placed.push((place, entry)),
                None => added.push(entry),
            }
        }
        let replaced: Vec<String> = placed.iter().map(|(_, entry)| entry.written.name.clone()).collect();
        let kept = of_chain.into_iter().filter(|entry| !replaced.contains(&entry.written.name));
        placed.extend(kept.map(|entry| (entry.index, entry)));
        placed.sort_by_key(|(place, _)| *place);
        let mut sidecars: Vec<ActiveEntry> = placed.into_iter().map(|(_, entry)| entry).collect();
        // A sidecar that a group adds, such as an exporter, must not change which process is the node's own.
        let own = if chain.is_some_and(|chain| chain.command.is_empty()) { sidecars.pop() } else { None };
        sidecars.extend(added);
        Processes { sidecars, own }
    }

    /// Returns the group of a node, even if the node has been scaled away.
    pub fn group_of(&self, node: &str) -> Option<&NodeGroup> {
        let (name, _) = node.rsplit_once('-')?;
        self.nodes.iter().find(|group| group.name == name)
    }
}
