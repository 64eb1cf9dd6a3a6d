//! Background load that the history does not record.

use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{PutBody, PutRequest, QuorumKind, Request};

use super::Client;

/// The keyspace of the load.
pub(crate) const LOAD_KEYSPACE: &str = "load";

impl Client {
    /// Writes an incompressible value of `bytes` to a new key, through `node`.
    pub(crate) async fn put_noise(&mut self, node: usize, number: u64, bytes: u64) {
        let value: Vec<u8> =
            (0..bytes / 8).flat_map(|_| self.prng.below(u64::MAX).to_le_bytes()).collect();
        let request = Request::Put(PutRequest {
            keyspace: Name::new(LOAD_KEYSPACE).expect("it is a name"),
            key: format!("load-{number}").into(),
            level: Level::LocalOne,
            context: None,
            body: PutBody::Value,
            ttl: None,
            quorum: QuorumKind::Strict,
            at_least: None,
        });
        self.ask(node, &request, value.into()).await;
        self.recorder.reach("load written");
    }
}
