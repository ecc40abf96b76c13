//! The interface between the operator and any chain. This crate does not depend on a particular chain. The
//! command line chooses between `netsplit-builtin` and `netsplit-declared`.
//!
//! Every [`Chain`] defines how its nodes are [launched](Launch), and has a [client](ChainClient) that reads
//! their blocks. Everything else is optional. [`Capabilities`] lists, as plain data, the features that a spec
//! may use.
//!
//! The errors with which a node refuses a transaction are classified in `load/submit.rs`.

mod background;
mod ceremony;
pub mod client;
pub mod extras;
mod inspect;
mod join;
pub mod keys;
pub mod launch;
pub mod load;
mod patch;

use std::sync::Arc;

pub use background::{Background, BackgroundCaller};
pub use ceremony::{Ceremony, CeremonyCommand, CeremonyStep};
pub use client::{
    BlockSeen, BlockStream, BlocksQuery, ChainClient, ClientError, Connector, ConsensusState, ErrorAnswer,
    HeightStream, Id, Io, MinedBlock, Network, NodeState, PeerState, Reread, StartAt,
};
pub use extras::{
    Complaint, Explorer, Extras, LifecycleHooks, NotShown, Process, SharedFile, Sharing, Spies,
};
pub use inspect::Inspector;
pub use join::{JoinAdditions, JoinError, Joining};
pub use launch::{
    Additions, AdminPlace, ArtifactFile, ArtifactsError, Launch, NodeArtifacts, NodeHost, Pods, Port, Ports,
    Program, Protocol, Sidecar, Start,
};
pub use load::{LoadSource, Refusal, RefusalKind, Sender, SignedTransfer, Submission, Submitter, Wallet};
use netsplit_plan::TestnetPlan;
pub use netsplit_spec::{Capabilities, Feature};
pub use patch::FilePatch;

/// A kind of chain, which defines how its nodes are set up and reached.
pub trait Chain: Launch {
    /// Checks the chain's declaration against its testnet, more strictly than starting the nodes does.
    ///
    /// Call this for a new testnet only: a stored one must start even if an earlier release accepted more.
    fn validate(&self) -> Result<(), ArtifactsError> {
        Ok(())
    }

    /// Returns how long the start of a new testnet may take, or `None` if the chain needs no genesis time.
    fn start_within(&self) -> Result<Option<std::time::Duration>, ArtifactsError> {
        Ok(None)
    }

    /// Returns what the reader of a run's timeline should know about this testnet.
    fn notes(&self) -> Result<Vec<String>, ArtifactsError> {
        Ok(Vec::new())
    }

    /// Returns a client of one node. The client connects on first use, and reconnects whenever the connection
    /// is lost.
    fn client(&self, node: &str, network: &Network) -> Arc<dyn ChainClient>;

    /// Returns the chain's optional features for one testnet.
    fn extras(&self, plan: &TestnetPlan, network: &Network) -> Result<Extras, ArtifactsError>;

    /// Returns the inspector for `metric` and `query` checks. It connects on first use.
    fn inspector(&self, plan: &TestnetPlan, network: &Network) -> Result<Arc<dyn Inspector>, ArtifactsError>;
}

/// Finds the chain of a testnet.
pub type Catalog = fn(&TestnetPlan) -> Result<Arc<dyn Chain>, ArtifactsError>;
