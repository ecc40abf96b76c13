//! Explains why a node has no final block yet.

use netsplit_chain_api::Complaint;
use netsplit_observe::NodeView;

/// The reason why a node has no final block yet.
#[derive(Debug, Default)]
pub struct Obstacle {
    pub text: String,
    /// Whether a node has refused a connection. Every node does that until it has opened its port, so this is
    /// an error only if the start does not succeed.
    pub is_connection_refused: bool,
    /// Whether a node shows later blocks, but not block 1.
    pub lacks_first_block: bool,
}

impl Obstacle {
    /// Chooses among the failed calls and the errors of the nodes that have no final block. A refused connection
    /// comes last, so that a node that is merely slow to start does not hide the error of another one.
    pub(crate) fn choose(complaints: Vec<Complaint>, waiting: &[&NodeView]) -> Option<Self> {
        let of_calls = complaints.into_iter().map(
            |Complaint { text, is_connection_refused, lacks_first_block, .. }| Self {
                text,
                is_connection_refused,
                lacks_first_block,
            },
        );
        let of_streams = waiting.iter().filter_map(|view| {
            Some(Self {
                text: view.error.clone()?,
                is_connection_refused: view.is_connection_refused,
                ..Self::default()
            })
        });
        of_calls.chain(of_streams).min_by_key(|obstacle| obstacle.is_connection_refused)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use netsplit_backend::BackendError;
    use netsplit_chain_api::ClientError;

    use super::*;

    /// Returns the complaint about a failed connection, wrapped as the connector of a backend wraps it.
    fn complaint(kind: io::ErrorKind) -> Complaint {
        let error = BackendError::Connect { node: "a".to_owned(), port: 1, source: kind.into() };
        Complaint::of(&ClientError::unreachable("a", "height", io::Error::other(error)))
    }

    #[test]
    fn a_refused_connection_is_recognized_and_hides_no_other_error() {
        let refused = || vec![complaint(io::ErrorKind::ConnectionRefused)];
        assert!(Obstacle::choose(refused(), &[]).unwrap().is_connection_refused);
        assert!(!complaint(io::ErrorKind::TimedOut).is_connection_refused);

        let view = NodeView { error: Some("no such method".to_owned()), ..NodeView::default() };
        let chosen = Obstacle::choose(refused(), &[&view]).unwrap();
        assert_eq!((chosen.text.as_str(), chosen.is_connection_refused), ("no such method", false));
    }
}
