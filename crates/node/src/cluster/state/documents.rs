//! Encodes the topology for peers and clients, and computes differences from the documents that they have.
//!
//! Many receivers ask for the same thing at once, so the results are cached. A receiver whose document is no longer known gets a
//! whole one.

use std::collections::VecDeque;
use std::sync::Arc;

use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::topology::difference::{self, KnownTopology};
use atoll_protocol::topology::{DocumentError, Topology};
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Cluster, View};
use crate::runtime::env::Env;

/// The size limit of each document cache. It holds a dozen epochs of a 1,000-node topology, which is enough for clients: they are
/// about five epochs behind while data moves.
const CACHE_BYTES_MAX: usize = 16 << 20;
/// The maximum number of entries in each cache. At the fastest rate of topology changes, they cover five seconds.
const CACHE_ENTRIES_MAX: usize = 64;

/// Documents up to this size are encoded and compared without a blocking thread, because that takes well under a millisecond.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// The variants of the encoded topology that a node sends to peers and clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DocumentForm {
    Whole,
    Operator,
    Client,
    /// The topology without partition owners, for clients that predate data moves.
    Nodes,
    /// Only the nodes that hold data, from which a client computes the founding placement.
    Holders,
}

/// The kind of receiver of an encoded topology. Peers and clients wait in separate queues, so that clients cannot delay a
/// topology change.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Audience {
    Peer,
    Client,
}

/// A node's caches of encoded topologies, and of the differences between them.
#[derive(Default)]
pub(crate) struct Documents {
    history: Cache<Epoch>,
    /// Encoded documents, keyed by epoch, form, and the keyspaces whose replication factors are hidden.
    forms: Cache<(Epoch, DocumentForm, Vec<KeyspaceId>)>,
    /// Encoded differences, keyed by the checksums of the old and the new document.
    differences: Cache<(u64, u64)>,
    peer_turn: tokio::sync::Mutex<()>,
    client_turn: tokio::sync::Mutex<()>,
}

/// A first-in, first-out cache.
struct Cache<K>(Mutex<VecDeque<(K, Bytes)>>);

impl Cluster {
    /// Runs `job` on the documents. For a large topology it runs on a blocking thread, one job at a time.
    pub(crate) async fn with_documents<T: Send + 'static>(
        self: &Arc<Self>,
        env: &Env,
        audience: Audience,
        job: impl FnOnce(&Documents) -> T + Send + 'static,
    ) -> T {
        if self.view().document().len() <= INLINE_BYTES_MAX {
            return job(&self.documents);
        }
        let _turn = match audience {
            Audience::Peer => self.documents.peer_turn.lock().await,
            Audience::Client => self.documents.client_turn.lock().await,
        };
        let cluster = self.clone();
        env.blocking(move || job(&cluster.documents)).await
    }
}

impl Documents {
    pub(super) fn remember(&self, view: &View) {
        self.history.insert(view.topology.epoch(), view.document().clone());
    }

    /// The difference between a peer's `known` topology and the current one, or the whole document if the former is not cached.
    pub(crate) fn for_peer(&self, view: &View, known: KnownTopology) -> Bytes {
        self.update(known, view.document(), || self.history.with_checksum(known.checksum))
    }

    /// Encodes the topology for a client, as a difference if the client has named one that it already has (`known`). `is_hidden`
    /// selects the keyspaces that the client has no right to.
    pub(crate) fn for_client(
        &self,
        topology: &Topology,
        form: DocumentForm,
        known: Option<KnownTopology>,
        is_hidden: &dyn Fn(&Topology, KeyspaceId) -> bool,
    ) -> Result<Bytes, DocumentError> {
        let target = self.encode(topology, form, is_hidden)?;
        let Some(known) = known else { return Ok(target) };
        // The client's document may come from another node and be missing from the cache. It is then rebuilt from the history.
        let rebuild = || {
            let earlier = Topology::from_document(&self.history.get(&known.epoch)?).ok()?;
            let forms = [DocumentForm::Client, DocumentForm::Holders].into_iter();
            let mut encoded = forms.filter_map(|form| self.encode(&earlier, form, is_hidden).ok());
            encoded.find(|document| difference::checksum(document) == known.checksum)
        };
        Ok(self
            .update(known, &target, || self.forms.with_checksum(known.checksum).or_else(rebuild)))
    }

    fn encode(
        &self,
        topology: &Topology,
        form: DocumentForm,
        is_hidden: &dyn Fn(&Topology, KeyspaceId) -> bool,
    ) -> Result<Bytes, DocumentError> {
        let hidden = topology.keyspaces_with_factors().filter(|id| is_hidden(topology, *id));
        let key = (topology.epoch(), form, hidden.collect());
        if let Some(document) = self.forms.get(&key) {
            return Ok(document);
        }
        let visible = || topology.without_factors_of(|id| is_hidden(topology, id));
        let document = match form {
            DocumentForm::Whole => topology.to_document(),
            DocumentForm::Operator => visible().to_operator_document(),
            DocumentForm::Client => visible().to_client_document(),
            DocumentForm::Nodes => topology.to_document_of_nodes(),
            DocumentForm::Holders => topology.holders_only().to_document(),
        }?;
        self.forms.insert(key, document.clone());
        Ok(document)
    }

    fn update(
        &self,
        known: KnownTopology,
        target: &Bytes,
        base: impl FnOnce() -> Option<Bytes>,
    ) -> Bytes {
        let key = (known.checksum, difference::checksum(target));
        if key.0 == key.1 {
            return Bytes::new();
        }
        if let Some(update) = self.differences.get(&key) {
            return update;
        }
        let Some(base) = base() else { return target.clone() };
        let update = difference::encode(&base, target);
        self.differences.insert(key, update.clone());
        update
    }
}

impl<K> Default for Cache<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: PartialEq> Cache<K> {
    fn get(&self, key: &K) -> Option<Bytes> {
        self.0.lock().iter().rfind(|(known, _)| known == key).map(|(_, bytes)| bytes.clone())
    }

    fn with_checksum(&self, checksum: u64) -> Option<Bytes> {
        let entries = self.0.lock();
        entries
            .iter()
            .map(|(_, bytes)| bytes)
            .rfind(|document| difference::checksum(document) == checksum)
            .cloned()
    }

    /// Adds an entry, and evicts the oldest ones that exceed the limits. Two always stay, because a difference needs two
    /// documents.
    fn insert(&self, key: K, bytes: Bytes) {
        let mut entries = self.0.lock();
        entries.push_back((key, bytes));
        while entries.len() > CACHE_ENTRIES_MAX
            || (entries.len() > 2
                && entries.iter().map(|(_, document)| document.len()).sum::<usize>()
                    > CACHE_BYTES_MAX)
        {
            entries.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::topology::Edit;

    use super::*;
    use crate::deps::tests::first_of_three;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_receiver_gets_only_what_it_lacks() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = first_of_three(&folder).cluster;
        let change = |edit| {
            cluster.change_topology(cluster.view().topology.after(&[edit]).unwrap()).unwrap()
        };
        let before = change(Edit::Weigh { node: "eu-1".parse().unwrap(), capacity: 50 });
        let after = change(Edit::Pause);
        assert_eq!(after.placement_version(), before.placement_version());
        let known = |document: &Bytes| KnownTopology::new(before.topology.epoch(), document, 0);

        let update = cluster.documents.for_peer(&after, known(before.document()));
        assert!(update.len() * 5 < after.document().len());
        assert_eq!(difference::apply(before.document(), &update).as_ref(), Ok(after.document()));

        // The client's document is not cached, as if the client had got it from another node.
        let [base, target] =
            [&before, &after].map(|view| view.topology.to_client_document().unwrap());
        let update = |base: &Bytes| {
            let (known, documents) = (Some(known(base)), &cluster.documents);
            documents
                .for_client(&after.topology, DocumentForm::Client, known, &|_, _| false)
                .unwrap()
        };
        assert!(update(&base).len() * 5 < target.len());
        assert_eq!(difference::apply(&base, &update(&base)).as_ref(), Ok(&target));
        assert!(update(&target).is_empty());
        assert_eq!(update(&Bytes::new()), target);
    }
}
