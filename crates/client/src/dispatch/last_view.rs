//! The last view that a node sent. Requests name it, so that their replies carry only what differs.

use std::sync::{Arc, OnceLock};

use atoll_protocol::codec;
use atoll_protocol::topology::difference::{self, KnownTopology};
use atoll_protocol::topology::{DocumentError, Topology};
use atoll_protocol::wire::{ClusterView, Reply, ViewUpdate};
use bytes::Bytes;

use super::discovery::view_in;
use super::{Answer, Dispatcher, Job};
use crate::error::Error;
use crate::runtime;

/// A view, and the document of its topology.
#[derive(Debug)]
pub(crate) struct LastView {
    view: ClusterView,
    document: OnceLock<Bytes>,
}

impl Dispatcher {
    /// Runs a `job` whose reply has a topology. Returns the answer, and the view that decodes it.
    pub(crate) async fn run_for_topology(
        &self,
        mut job: Job,
    ) -> Result<(Answer, Arc<LastView>), Error> {
        let last = self.last_view.load_full();
        if last.document.get().is_none() {
            let last = Arc::clone(&last);
            runtime::compute(move || _ = last.document()).await;
        }
        let ClusterView { topology, keyspaces, .. } = &last.view;
        let known = KnownTopology::new(topology.epoch(), last.document(), keyspaces.digest());
        job.extensions.known_topology = Some(Box::new(known));
        Ok((self.run(&job).await?, last))
    }
}

impl LastView {
    pub(super) fn new(view: ClusterView) -> Self {
        Self { view, document: OnceLock::new() }
    }

    /// The topology in the payload of `answer`.
    pub(crate) async fn topology_in(self: &Arc<Self>, answer: &Answer) -> Result<Topology, Error> {
        self.apply(answer.payload.clone())
            .await
            .map_err(|error| answer.malformed(&error.to_string()))
    }

    /// The view in the answer to a `Cluster` request. A node may also send all of it.
    pub(super) async fn view_in(self: &Arc<Self>, answer: Answer) -> Result<ClusterView, Error> {
        if !matches!(answer.reply, Reply::Topology) {
            return view_in(answer);
        }
        let decode = async {
            let ViewUpdate { answered_by, keyspaces, topology, .. } =
                codec::decode_payload(&answer.payload)?;
            let keyspaces = keyspaces.unwrap_or_else(|| self.view.keyspaces.clone());
            Ok(ClusterView { topology: self.apply(topology).await?, keyspaces, answered_by })
        };
        decode.await.map_err(|error: DocumentError| answer.malformed(&error.to_string()))
    }

    /// Whether `view` has the same content.
    pub(super) fn equals(&self, view: &ClusterView) -> bool {
        self.view.topology == view.topology && self.view.keyspaces == view.keyspaces
    }

    async fn apply(self: &Arc<Self>, update: Bytes) -> Result<Topology, DocumentError> {
        if update.is_empty() {
            return Ok(self.view.topology.clone());
        }
        let last = Arc::clone(self);
        runtime::compute(move || {
            Topology::from_document(&difference::apply(last.document(), &update)?)
        })
        .await
    }

    /// No node recognizes an empty document, so an encoding error only costs a whole one.
    fn document(&self) -> &Bytes {
        self.document.get_or_init(|| self.view.topology.to_document().unwrap_or_default())
    }
}
