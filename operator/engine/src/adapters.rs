//! Converts between the types of the chains and those of the backends, whose crates do not depend on each other.

use std::sync::Arc;

use netsplit_backend::{
    Backend, Interposition, Launch, NodeArtifacts, NodeFile, Sidecar,
    interposer::{model::NameRules, protocol::Features},
};
use netsplit_chain_api::{ArtifactFile, Connector, FilePatch, JoinAdditions, Network, Start};
use netsplit_links::Family;
use netsplit_spec::{Interpose, IpFamily, Renames};

/// Returns a `Network` that connects to the ports of the backend's nodes.
pub fn network(backend: &Arc<dyn Backend>) -> Network {
    let backend = Arc::clone(backend);
    Arc::new(move |node, port| connector(&backend, node, port))
}

fn connector(backend: &Arc<dyn Backend>, node: &str, port: u16) -> Connector {
    let backend = Arc::clone(backend);
    let node = node.to_owned();
    Arc::new(move || {
        let backend = Arc::clone(&backend);
        let node = node.clone();
        Box::pin(async move {
            let stream = backend.connect(&node, port).await.map_err(std::io::Error::other)?;
            Ok(Box::new(stream) as Box<dyn netsplit_chain_api::Io>)
        })
    })
}

/// Converts the spec's IP family to that of the links crate.
pub fn family(family: IpFamily) -> Family {
    match family {
        IpFamily::V4 => Family::V4,
        IpFamily::V6 => Family::V6,
    }
}

fn interposition(interpose: Interpose) -> Option<Interposition> {
    let features = Features { disk: interpose.disk, clock: interpose.clock };
    let names = match interpose.renames {
        Renames::Journal => NameRules::Journal,
        Renames::Strict => NameRules::Strict,
    };
    interpose.is_on().then_some(Interposition { features, names, first_start: interpose.first_start })
}

/// Converts a node's files and command from the chain's type to the backend's type.
pub fn for_backend(node: netsplit_chain_api::NodeArtifacts, interpose: Interpose) -> NodeArtifacts {
    let direct = NodeArtifacts {
        node: node.node,
        files: node.files.into_iter().map(file).collect(),
        command: node.command,
        environment: node.environment,
        admin_socket: node.admin_socket,
        is_launched: false,
        interposition: interposition(interpose),
    };
    let sidecar = |netsplit_chain_api::Sidecar { name, command, port, image, init }| Sidecar {
        name,
        command,
        port,
        image,
        init,
    };
    let sidecars = node.sidecars.into_iter().map(sidecar).collect();
    match node.start {
        Start::Direct => direct.beside(sidecars),
        Start::Launched {
            init,
            patches,
            own_init,
            own_port,
            start_within,
            grace,
            has_ceremony,
            accepts_join,
        } => {
            let patches = patches.into_iter().map(patch).collect();
            direct.launched(
                Launch {
                    init,
                    patches,
                    sidecars,
                    own_init,
                    own_port,
                    start_within,
                    grace,
                    accepts_join,
                    ..Launch::default()
                },
                has_ceremony,
            )
        }
    }
}

/// Encodes a node's additions for [`Backend::offer_join`].
pub(crate) fn encode_join(JoinAdditions { args, environment, files, patches }: JoinAdditions) -> Vec<u8> {
    let files = files.into_iter().map(file).map(Into::into).collect();
    let patches = patches.into_iter().map(patch).collect();
    Launch { files, environment, patches, command: args, ..Launch::default() }.encode()
}

fn file(ArtifactFile { path, bytes, mode }: ArtifactFile) -> NodeFile {
    NodeFile { path, contents: bytes.to_vec(), mode }
}

fn patch(patch: FilePatch) -> netsplit_backend::Patch {
    netsplit_backend::Patch {
        edits: patch.encoded_edits(),
        path: patch.path.to_string_lossy().into_owned(),
        place: patch.place,
    }
}
