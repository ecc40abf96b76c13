//! How far a fault has come.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Applying,
    Proven,
    Violated,
    Healing,
    /// The fault is healed, and its links or nodes have been seen to work.
    Open,
}

impl Stage {
    /// Returns the word for users and scripts, which is also in an Experiment's status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Applying => "applying",
            Self::Proven => "proven",
            Self::Violated => "violated",
            Self::Healing => "healing",
            Self::Open => "open",
        }
    }

    /// Returns the stage of a fault in an Experiment's status, unless only a newer operator knows it.
    pub fn of(status: &netsplit_spec::crd::FaultStatus) -> Option<Self> {
        let all = [Self::Applying, Self::Proven, Self::Violated, Self::Healing, Self::Open];
        all.into_iter().find(|stage| stage.as_str() == status.state)
    }
}
