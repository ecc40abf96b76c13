//! What the operator needs of any chain. It names none: the command line picks `netsplit-builtin` or
//! `netsplit-declared`.
//!
//! Every [`Chain`] says how its nodes are [launched](Launch), and has a [client](ChainClient) that reads their
//! blocks. The rest is optional, and [`Capabilities`] says as plain data what a spec may ask for.
//!
//! The errors with which a node refuses a transaction are classified in `load/errors.rs`.

pub mod client;
pub mod extras;
mod inspect;
pub mod keys;
pub mod launch;
pub mod load;

use std::sync::Arc;

pub use client::{
    BlockSeen, BlockStream, BlocksQuery, ChainClient, ClientError, Connector, ConsensusState, HeightStream,
    Id, Io, MinedBlock, Network, NodeState, PeerState, StartAt,
};
pub use extras::{
    Complaint, Explorer, Extras, LifecycleHooks, NotShown, Process, SharedFile, Sharing, Spies,
};
pub use inspect::Inspector;
pub use launch::{
    Additions, AdminPlace, ArtifactFile, ArtifactsError, Ceremony, CeremonyStep, Launch, NodeArtifacts,
    NodeHost, Pods, Port, Ports, Program, Protocol, Sidecar, Start,
};
pub use load::{
    Bar, Latency, LoadConfig, LoadError, LoadGenerator, LoadReport, LoadSource, Refusal, RefusalKind, Sender,
    SignedTransfer, Submission, Submitter, Wallet,
};
use netsplit_plan::TestnetPlan;
pub use netsplit_spec::{Capabilities, Feature};

/// A kind of chain: how its nodes are set up and reached.
pub trait Chain: Launch {
    /// A client of one node. It connects when first used and again whenever the connection is lost.
    fn client(&self, node: &str, network: &Network) -> Arc<dyn ChainClient>;

    /// What it has beyond blocks, for one testnet.
    fn extras(&self, plan: &TestnetPlan, network: &Network) -> Result<Extras, ArtifactsError>;

    /// For `metric` and `query`. It connects when first used.
    fn inspector(&self, plan: &TestnetPlan, network: &Network) -> Result<Arc<dyn Inspector>, ArtifactsError>;
}

/// Finds the chain of a testnet.
pub type Catalog = fn(&TestnetPlan) -> Result<Arc<dyn Chain>, ArtifactsError>;
