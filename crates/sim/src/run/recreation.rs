//! A keyspace is dropped and created again under faults, with either conflict mode, while a client keeps its old definition.
//!
//! The context of an acknowledgement is bound to the keyspace that was written. It must be the one that the client expected (I52).

use std::time::Duration;

use atoll_protocol::keyspace::{Conflict, ExpectedKeyspace, Keyspace};
use atoll_protocol::quorum::Level;
use atoll_protocol::token::Token;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{ErrorCode, Extended, PutBody, PutRequest, QuorumKind, Reply, Request};
use bytes::Bytes;

use super::admin::Admin;
use super::keyspaces::creation;
use crate::record::Recorder;

/// An acknowledged write that names a keyspace ID was stored in that keyspace, even if the name has
/// passed to another.
const INVARIANT: &str = "I52/P6 a write reaches only the keyspace that it was prepared for";

/// The state of the operator that recreates the keyspace, and of the client that writes to it.
pub(super) struct Recreation {
    pub(super) definition: Keyspace,
    pub(super) recorder: Recorder,
    pub(super) nodes: usize,
    /// The definition that the client has fetched last.
    pub(super) cached: Option<ExpectedKeyspace>,
}

impl Recreation {
    /// Replaces the keyspace. The client deletes a key before and after it refreshes its definition. Any request may fail.
    pub(super) async fn step(&mut self, admin: &mut Admin) {
        let name = self.definition.name.clone();
        self.definition.conflict =
            if admin.prng.per_mille(500) { Conflict::Lww } else { Conflict::Siblings };
        let drop = Request::DropKeyspace { keyspace: name.clone(), keep: Duration::ZERO };
        let node = admin.prng.index(self.nodes);
        for request in [drop, creation(&self.definition)] {
            admin.ask(node, &request, Bytes::new()).await;
        }
        self.delete(admin).await;
        if let Some((Reply::Cluster(view), _)) =
            admin.ask(node, &Request::Cluster, Bytes::new()).await
            && let Some(keyspace) = view.keyspaces.by_name(&name)
        {
            self.cached = Some(ExpectedKeyspace::of(keyspace));
            self.delete(admin).await;
        }
    }

    /// Deletes without a context at a random node, which may have to forward the write.
    async fn delete(&self, admin: &mut Admin) {
        let Some(expected) = self.cached else { return };
        let key = Bytes::from(format!("recreated/{}", admin.requests));
        let put = Request::Put(PutRequest {
            keyspace: self.definition.name.clone(),
            key: key.clone(),
            level: Level::Quorum,
            context: None,
            body: PutBody::Tombstone,
            ttl: None,
            quorum: QuorumKind::Strict,
            at_least: None,
        });
        let mut request = Extended::<&Request>::from(&put);
        request.extensions.expected_keyspace = Some(expected);
        let node = admin.prng.index(self.nodes);
        match admin.ask_extended(node, request, Bytes::new()).await {
            Some((Reply::Put(acknowledged), _)) => {
                let Token(binding) = Token::of_key(expected.id, &key);
                if Context::decode(&acknowledged.context, binding).is_ok() {
                    self.recorder.reach("write for the expected keyspace accepted");
                } else {
                    let detail =
                        format!("n{node} deleted {key:?} in another keyspace than {expected:?}");
                    self.recorder.find(INVARIANT, detail);
                }
            }
            Some((Reply::Failed(failure), _))
                if failure.code() == Some(ErrorCode::KeyspaceChanged) =>
            {
                self.recorder.reach("write for a replaced keyspace refused");
            }
            _ => {}
        }
    }
}
