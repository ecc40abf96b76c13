//! Manual faults, in the form in which a user requests them.

use std::{fmt, time::Duration};

use netsplit_plan::Effect;
use netsplit_spec::{Cut, FaultKind, LinkChange, Links, Testnet, node_names, select};

/// The kind of a fault, and the nodes on its sides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Cuts every link between two sides.
    Partition(Vec<Vec<String>>),
    /// Cuts every link from `from` to `to`, and back unless `one_way`.
    Cut { from: Vec<String>, to: Vec<String>, one_way: bool },
    /// Changes the quality of the links that `Cut` would cut.
    Link { from: Vec<String>, to: Vec<String>, one_way: bool, links: Links },
    /// Pauses the processes of these nodes.
    Pause(Vec<String>),
    /// Kills these nodes, and keeps them down.
    Kill(Vec<String>),
    /// Works like `Kill`, and the nodes lose what they have not synced.
    PowerOff { nodes: Vec<String>, torn: bool },
}

/// The constructors resolve selectors to nodes in a fixed order, so that the same nodes always produce the
/// same shape. Their errors are messages for the user.
impl Shape {
    pub fn partition(testnet: &Testnet, sides: &[Vec<String>]) -> Result<Self, String> {
        let mut sides = select(testnet, sides)?;
        if sides.len() < 2 {
            return Err("a partition needs at least two sides".to_owned());
        }
        let mut all: Vec<&String> = sides.iter().flatten().collect();
        all.sort();
        if let Some([twice, _]) = all.array_windows().find(|[one, next]| one == next) {
            return Err(format!("{twice} is on two sides: list it only once"));
        }
        sides.sort();
        Ok(Self::Partition(sides))
    }

    pub fn cut(testnet: &Testnet, from: &[String], to: &[String], one_way: bool) -> Result<Self, String> {
        let mut ends = select(testnet, &[from.to_vec(), to.to_vec()])?.into_iter();
        let (from, to) = (ends.next().unwrap_or_default(), ends.next().unwrap_or_default());
        if from == to && from.len() == 1 {
            return Err(format!("{} has no link to itself", from.concat()));
        }
        Ok(Self::Cut { from, to, one_way })
    }

    pub fn pause(testnet: &Testnet, nodes: &[String]) -> Result<Self, String> {
        Ok(Self::Pause(select(testnet, &[nodes.to_vec()])?.concat()))
    }

    pub fn kill(testnet: &Testnet, nodes: &[String]) -> Result<Self, String> {
        Ok(Self::Kill(select(testnet, &[nodes.to_vec()])?.concat()))
    }

    pub fn power_off(testnet: &Testnet, nodes: &[String], torn: bool) -> Result<Self, String> {
        Ok(Self::PowerOff { nodes: select(testnet, &[nodes.to_vec()])?.concat(), torn })
    }

    /// Turns a cut into a fault that changes the quality of the same links.
    pub fn changed(self, links: Links) -> Result<Self, String> {
        let Self::Cut { from, to, one_way } = self else {
            return Err("to change links, name the nodes at both of their ends".to_owned());
        };
        if links.is_empty() {
            return Err("nothing would change: give a latency, a loss or another quality".to_owned());
        }
        if let Some((field, problem)) = links.problems().first() {
            return Err(format!("{field}: {problem}"));
        }
        Ok(Self::Link { from, to, one_way, links })
    }

    /// Converts a fault in the format of an experiment to a shape, if it can be applied as a manual fault.
    pub fn of(testnet: &Testnet, kind: &FaultKind) -> Result<Self, String> {
        match kind {
            FaultKind::Partition { partition, rest: None } => Self::partition(testnet, partition),
            FaultKind::Cut { cut } => Self::cut(testnet, &cut.from, &cut.to, cut.one_way),
            FaultKind::Link { link } => {
                Self::cut(testnet, &link.from, &link.to, link.one_way)?.changed(link.links)
            }
            FaultKind::Pause { pause } => Self::pause(testnet, pause),
            FaultKind::Kill { kill } => Self::kill(testnet, kill),
            FaultKind::PowerOff { power_off, torn } => Self::power_off(testnet, power_off, *torn),
            _ => Err("this fault cannot be applied manually: add it to an experiment".to_owned()),
        }
    }

    /// Returns an error for a partition that omits a node, because that node would relay votes between the
    /// sides.
    pub fn names_every_node(&self, testnet: &Testnet) -> Result<(), String> {
        let Self::Partition(sides) = self else { return Ok(()) };
        let mut missing = node_names(testnet);
        missing.retain(|name| !sides.iter().any(|side| side.contains(name)));
        if missing.is_empty() {
            return Ok(());
        }
        Err(format!(
            "a split must name every node, because the others would relay messages between the sides: \
             add {} to a side, or use `cut` to cut only some links",
            missing.join(", ")
        ))
    }

    /// Returns the command that creates this fault.
    pub fn verb(&self) -> &'static str {
        match self {
            Self::Partition(_) => "split",
            Self::Cut { .. } => "cut",
            Self::Link { .. } => "link",
            Self::Pause(_) => "pause",
            Self::Kill(_) => "kill",
            Self::PowerOff { .. } => "power-off",
        }
    }

    /// Returns the extra time that the proof needs, because probes are as slow as the links that they
    /// measure.
    pub fn probe_time(&self) -> Duration {
        let Self::Link { links, .. } = self else { return Duration::ZERO };
        links.latency.unwrap_or_default() + links.jitter.unwrap_or_default()
    }

    /// Returns the sides, and whether only one direction is affected. The `heal` command identifies a fault
    /// by these.
    pub fn sides(&self) -> (Vec<Vec<String>>, bool) {
        match self {
            Self::Partition(sides) => (sides.clone(), false),
            Self::Pause(nodes) | Self::Kill(nodes) | Self::PowerOff { nodes, .. } => {
                (vec![nodes.clone()], false)
            }
            Self::Cut { from, to, one_way: true } | Self::Link { from, to, one_way: true, .. } => {
                (vec![from.clone(), to.clone()], true)
            }
            Self::Cut { from, to, one_way: false } | Self::Link { from, to, one_way: false, .. } => {
                let mut sides = vec![from.clone(), to.clone()];
                sides.sort();
                (sides, false)
            }
        }
    }

    /// Converts this fault to the spec's type.
    pub fn kind(&self) -> FaultKind {
        match self.clone() {
            Self::Partition(partition) => FaultKind::Partition { partition, rest: None },
            Self::Pause(pause) => FaultKind::Pause { pause },
            Self::Kill(kill) => FaultKind::Kill { kill },
            Self::PowerOff { nodes, torn } => FaultKind::PowerOff { power_off: nodes, torn },
            Self::Cut { from, to, one_way } => FaultKind::Cut { cut: Cut { from, to, one_way } },
            Self::Link { from, to, one_way, links } => {
                FaultKind::Link { link: LinkChange { from, to, one_way, links } }
            }
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(sides) => {
                let sides: Vec<String> = sides.iter().map(|side| side.join(",")).collect();
                f.write_str(&sides.join(" | "))
            }
            Self::Pause(nodes) | Self::Kill(nodes) => write!(f, "{} {}", self.verb(), nodes.join(", ")),
            Self::PowerOff { .. } => write!(f, "{}", Effect::of(&self.kind(), None)),
            Self::Cut { from, to, one_way } => {
                let arrow = if *one_way { "->" } else { "<->" };
                write!(f, "{} {arrow} {}", from.join(","), to.join(","))
            }
            Self::Link { from, to, one_way, links } => {
                let arrow = if *one_way { "->" } else { "<->" };
                write!(f, "{} {arrow} {}: {links}", from.join(","), to.join(","))
            }
        }
    }
}
