//! Connects the SDK to a node in the same process. This is the entry for gateways.
//!
//! A gateway authenticates its caller, and then uses an ordinary [`Client`]. Its requests pass the same authorization, limits and
//! draining as those of a QUIC client.

use std::num::NonZeroUsize;

use atoll_client::connection::{Connection, Frame, Identity, SendError};
use atoll_client::{Client, ClientBuilder, Error};
use atoll_node::cluster::net::{Link, LinkClose, LocalLink, SendFailure};
use atoll_node::server::node::LocalConnector;
use atoll_protocol::identity::Role;

/// A client of `node` with the rights of `caller`, and the levels and deadlines of `settings`.
///
/// # Errors
/// As [`ClientBuilder::connect_over`].
pub async fn connect(
    node: &LocalConnector,
    caller: Role,
    settings: ClientBuilder,
) -> Result<Client, Error> {
    settings.connect_over(LocalConnection(node.connect(caller))).await
}

#[derive(Debug)]
pub(crate) struct LocalConnection(pub(crate) LocalLink);

impl Connection for LocalConnection {
    fn node(&self) -> &Identity {
        self.0.identity()
    }

    fn send(&self, frame: Frame) -> Result<(), SendError> {
        self.0.send(frame).map_err(|failure| match (failure, self.0.room()) {
            (SendFailure::Closed, _) => SendError::Closed,
            (_, capacity) if capacity.free == 0 => SendError::Full { limit: capacity.slots },
            _ => SendError::FullBytes { limit: atoll_quic::OUTBOX_BYTES_MAX },
        })
    }

    async fn receive(&self, frames: &mut Vec<Frame>, limit: usize) -> Result<(), String> {
        let limit = NonZeroUsize::new(limit).unwrap_or(NonZeroUsize::MIN);
        match self.0.recv_many(frames, limit).await {
            0 => Err(self.0.closed().await),
            _ => Ok(()),
        }
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    fn close(&self) {
        self.0.close(LinkClose::Shutdown);
    }
}
