//! The target that `--on` selects. No other module asks which one it is.

use std::rc::Rc;

use anyhow::{Result, ensure};
use netsplit_cli_base::rules::Rules;
use netsplit_cli_kubernetes::{ClusterRules, Kubernetes};

use crate::{
    chains,
    cli::{ImageMode, PlaceArgs, TargetKind},
    local::{Local, MachineRules},
    problem::Usage,
    targets::Target,
};

/// A target to which there is no connection yet.
pub enum Selected {
    Machine { local: Local, has_namespace: bool },
    Kubernetes(Rc<ClusterRules>),
}

impl Selected {
    pub fn new(place: PlaceArgs, is_dry_run: bool) -> Result<Self, Usage> {
        match place.on {
            TargetKind::Machine => {
                let local = Local::new(MachineRules::new(place.images)?);
                Ok(Self::Machine { local, has_namespace: place.namespace.is_some() })
            }
            TargetKind::Kubernetes if place.images == Some(ImageMode::Never) => {
                Err(Usage("--images never is for --on machine: pods always run their images".to_owned()))
            }
            TargetKind::Kubernetes => {
                Ok(Self::Kubernetes(Rc::new(ClusterRules::new(place.namespace, chains::of, is_dry_run))))
            }
        }
    }

    pub fn rules(&self) -> Rc<dyn Rules> {
        match self {
            Self::Machine { local, .. } => local.rules(),
            Self::Kubernetes(rules) => rules.clone(),
        }
    }

    /// Returns the target if it needs no connection. A dry run must work without a cluster.
    pub fn unconnected(&self) -> Option<&dyn Target> {
        match self {
            Self::Machine { local, .. } => Some(local),
            Self::Kubernetes(_) => None,
        }
    }

    pub async fn connect(self) -> Result<Box<dyn Target>> {
        match self {
            Self::Machine { local, has_namespace } => {
                ensure!(!has_namespace, Usage("--namespace is for --on kubernetes".to_owned()));
                // Check the lease here, because the supervisor could report a malformed value only in its log.
                netsplit_supervisor::lease::here()?;
                Ok(Box::new(local))
            }
            Self::Kubernetes(rules) => Ok(Box::new(Kubernetes::connect(rules).await?)),
        }
    }
}
