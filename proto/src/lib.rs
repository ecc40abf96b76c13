//! The generated types of netsplit's protocols. [`peer`] is spoken between nodes. [`node`], [`ledger`] and
//! [`files`] form the API for a node's users, and [`admin`] has its test controls. [`control`] is spoken
//! between the command line and a testnet's supervisor, and [`agent`] between the operator and the link
//! agents in its pods. The `.proto` files in `proto/` are the reference.
//!
//! To change what nodes say to each other, edit `proto/proto/netsplit/peer`, and then `node/net` and
//! `node/bft/src/message.rs`. The settings that a fault applies to a node are in
//! `proto/proto/netsplit/admin`.

/// Generated code follows prost's conventions, not this workspace's lints.
#[allow(missing_debug_implementations, unused_qualifications, clippy::all, clippy::pedantic)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/netsplit.rs"));
}

pub use generated::netsplit::{
    admin::v1 as admin, agent::v1 as agent, control::v1 as control, files::v1 as files, ledger::v1 as ledger,
    node::v1 as node, peer::v1 as peer,
};

/// The compiled descriptors of all protocols, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/netsplit.descriptors.bin"));

/// Shows each value of these enums as the last word of its name, such as `running`.
macro_rules! shown_as_words {
    ($($name:ty),*) => {$(
        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let name = self.as_str_name();
                f.write_str(&name.rsplit_once('_').map_or(name, |(_, word)| word).to_ascii_lowercase())
            }
        }
    )*};
}

shown_as_words!(control::TestnetState, control::ProcessState, control::FaultState);
