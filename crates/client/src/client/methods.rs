//! Administrative calls.

use std::collections::BTreeMap;

use atoll_protocol::feed::{FeedPage, ReadFeed};
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::topology::{KeyspaceSettings, Topology};
use atoll_protocol::wire::methods::{
    AlterKeyspace, Build, GetBuild, GetKeyspaceSettings, GetKeyspaceSizes, KeyspaceSize,
};
use atoll_protocol::wire::{Call, ChangeReport, Effect, Method, Request};

use super::Client;
use crate::dispatch::{Aim, Job};
use crate::error::{Error, Operation};

impl Client {
    /// Calls a method of `atoll_protocol::wire::methods` on any node. Not a stable interface.
    ///
    /// # Errors
    /// [`Error::is_not_understood`] if the node's release lacks the method or one of its parameters.
    #[doc(hidden)]
    pub async fn call<M: Method>(&self, params: &M) -> Result<M::Reply, Error> {
        self.dispatcher.run(&self.call_job(params)).await?.result_of::<M>()
    }

    /// Like [`call`](Self::call), on one specific node. Not a stable interface.
    ///
    /// # Errors
    /// Also [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if the cluster has no such node.
    #[doc(hidden)]
    pub async fn call_node<M: Method>(&self, node: &Name, params: &M) -> Result<M::Reply, Error> {
        self.check_node(node).await?;
        let job = Job { aim: Aim::Node(node.clone()), ..self.call_job(params) };
        self.dispatcher.run(&job).await?.result_of::<M>()
    }

    /// Like [`call`](Self::call), and then reads the topology from the same node, since others may not have the change yet. Not a
    /// stable interface.
    ///
    /// # Errors
    /// The outer error is that of the call, and the inner one that of the read.
    #[doc(hidden)]
    pub async fn call_with_topology<M: Method>(
        &self,
        params: &M,
    ) -> Result<(M::Reply, Result<Topology, Error>), Error> {
        let answer = self.dispatcher.run(&self.call_job(params)).await?;
        let reply = answer.result_of::<M>()?;
        let job = Job { aim: Aim::Node(answer.node), ..self.topology_job() };
        Ok((reply, self.topology_of(job).await))
    }

    /// Reads one page of a change feed in its wire form. Not a stable interface.
    ///
    /// # Errors
    /// As [`Feed::next_page`](crate::Feed::next_page).
    #[doc(hidden)]
    pub async fn read_feed(&self, request: &ReadFeed) -> Result<FeedPage, Error> {
        self.dispatcher.read_feed(request, &self.profile, None).await
    }

    fn call_job<M: Method>(&self, params: &M) -> Job {
        let operation =
            if M::EFFECT == Effect::Report { Operation::Read } else { Operation::Write };
        Job::control(Request::Call(Call::new(params)), operation, &self.profile)
    }

    /// Returns the version and commit of each node, by name. Nodes that are down are omitted.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn builds(&self) -> Result<BTreeMap<Name, Build>, Error> {
        let replies = self.call(&GetBuild::default()).await?;
        Ok(replies.into_iter().filter_map(|reply| Some((reply.node, reply.result.ok()?))).collect())
    }

    /// Atomically changes the settings and replication factors of a keyspace. It is safe to retry, and does not wait for data to move.
    ///
    /// Needs an admin certificate; for settings alone, a grant to administer the keyspace is enough.
    ///
    /// # Errors
    /// As [`change`](Self::change). A setting that needs a later cluster version is invalid.
    pub async fn alter_keyspace(&self, params: &AlterKeyspace) -> Result<ChangeReport, Error> {
        self.call(params).await
    }

    /// Returns the estimated sizes of the keyspaces that this client may use, by keyspace ID. A keyspace is missing until it has
    /// been measured.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn keyspace_sizes(&self) -> Result<BTreeMap<KeyspaceId, KeyspaceSize>, Error> {
        self.call(&GetKeyspaceSizes::default()).await
    }

    /// Returns the settings of the keyspaces that this client may use, by keyspace ID. A field that is `None` has its default.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn keyspace_settings(&self) -> Result<BTreeMap<KeyspaceId, KeyspaceSettings>, Error> {
        self.call(&GetKeyspaceSettings::default()).await
    }
}
