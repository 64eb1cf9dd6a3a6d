//! Where nodes listen beside their QUIC sockets: members of the JSON document.

use std::collections::BTreeMap;

use atoll_client::{Client, ErrorKind, ListenerStatus};
use atoll_protocol::ids::Name;

use crate::cli::exit::Error;

/// The sockets of each node that has answered.
pub(super) type Listeners = BTreeMap<Name, Vec<ListenerStatus>>;

/// Asks all nodes. Those of a version without an admin port have none.
pub(super) async fn ask(client: &Client) -> Result<Listeners, Error> {
    match client.listeners().await {
        Ok(reports) => {
            Ok(reports.into_iter().filter_map(|of| Some((of.node, of.told.ok()?))).collect())
        }
        Err(error) if error.kind() == ErrorKind::Invalid => Ok(Listeners::new()),
        Err(error) => Err(Error::read(error)),
    }
}
