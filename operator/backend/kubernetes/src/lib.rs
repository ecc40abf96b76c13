//! The backend that runs a testnet on Kubernetes. Each group of nodes is a StatefulSet. Each pod has a link
//! agent beside the node, and a shim as the node's parent process.
//!
//! * [`render`](render()) is pure: it turns files and names into typed objects. [`apply`](apply()) applies
//!   them to the API server.
//! * [`TableHub`] serves link tables to the agents of all testnets, and merges their reports into evidence.
//! * [`KubernetesBackend`] implements [`Backend`](netsplit_backend::Backend) with both.
//! * [`agent`] is the link agent in the pods.
//! * [`echo`] is what the pods of `netsplit doctor` run.
//! * [`setup`] runs a chain's setup ceremony in a pod, and stores its result.
//! * [`genesis`] pulls the images before a genesis time is chosen, and stores that time.
//! * [`SecretStore`] reads and writes the Secrets that documents refer to.
//! * [`parts`] carries files that are too large for one object.
//!
//! # Where to change what
//!
//! * `render/` defines how nodes are placed and started.
//! * `apply/holder.rs` decides which objects belong to a testnet, and which are left alone.
//! * `outdated.rs` keeps the pods whose data is on no volume, and tells what they lack.
//! * `tables/` builds the tables that are sent to agents, in the protocol of `proto/proto/netsplit/agent`.
//! * `tables/testnet/ends.rs` decides when a fault ends without an operator.
//! * `backend/upgrades.rs` upgrades nodes.
//! * `backend/logs.rs` follows the nodes' logs, and `backend/script.rs` runs a user's script.
//! * `backend/machines.rs` decides when a machine counts as lost.

pub mod agent;
mod apply;
mod backend;
mod config;
mod dry_run;
pub mod echo;
pub mod genesis;
mod metadata;
mod outdated;
pub mod parts;
pub mod patcher;
mod render;
mod secret_store;
pub mod setup;
pub mod tables;
mod tls;
mod versions;

pub use apply::{Applied, Names, apply, delete_earlier, names, recorded_rules};
pub use backend::{
    KubernetesBackend, LogLine, LostMachine, Pods, Trouble, Troubles, WATCH_SECONDS, address as pod_address,
    container as node_container, last_exit, restarts as pod_restarts, state as pod_state,
};
pub use config::{
    AGENT_CONTAINER, AGENT_PORT, Addresses, GROUP_LABEL, GroupSpec, INSTALL_COMMAND, Images,
    KubernetesConfig, NODE_CONTAINER, NODE_FOLDER, NamedPort, NodePorts, OwnImage, SHIM_PROGRAM, SHIM_SOCKET,
    TESTNET_LABEL, TOKEN_AUDIENCE, TablesAddress, sidecar_container,
};
pub use dry_run::would_take;
pub use outdated::{OutdatedPod, stop_rollouts};
pub use render::{Objects, RenderError, render, setup_pod};
pub use secret_store::{SecretStore, Sources};
pub use tables::{AgentStatus, ApiReviewer, PodIdentity, ReviewError, TableHub, TokenReviewer};
pub use tls::TablesTls;
pub use versions::{PutBack, Version, Versions, is_untouched, put_back};
