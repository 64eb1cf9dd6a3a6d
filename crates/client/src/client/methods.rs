//! Administrative calls.

use std::collections::BTreeMap;

use atoll_protocol::feed::{FeedPage, ReadFeed};
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::topology::KeyspaceSettings;
use atoll_protocol::wire::methods::{
    AlterKeyspace, Build, CreateKeyspace, GetBuild, GetKeyspaceSettings, GetKeyspaceSizes,
    KeyspaceSize,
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

    /// Returns the version and commit of each node, by name.
    ///
    /// Nodes that are down or run release 0.1.0 are omitted. The map is empty if the coordinator runs that release.
    /// [`status`](Self::status) reports the version of any release.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn builds(&self) -> Result<BTreeMap<Name, Build>, Error> {
        let replies = match self.call(&GetBuild::default()).await {
            Err(error) if error.is_not_understood() => Vec::new(),
            replies => replies?,
        };
        Ok(replies.into_iter().filter_map(|reply| Some((reply.node, reply.result.ok()?))).collect())
    }

    /// Creates a keyspace of any kind with any settings, and returns the number of nodes that already know it. Needs an admin
    /// certificate.
    ///
    /// # Errors
    /// As [`create_keyspace`](Self::create_keyspace). A setting that some node does not support is invalid.
    pub async fn create_keyspace_with(&self, params: &CreateKeyspace) -> Result<u16, Error> {
        self.create(params.to_released().unwrap_or_else(|| Request::Call(Call::new(params)))).await
    }

    /// Atomically changes the settings and replication factors of a keyspace. It is safe to retry, and does not wait for data to move.
    ///
    /// Needs an admin certificate; for settings alone, a grant to administer the keyspace is enough.
    ///
    /// # Errors
    /// As [`change`](Self::change). A setting that some node does not support is invalid.
    pub async fn alter_keyspace(&self, params: &AlterKeyspace) -> Result<ChangeReport, Error> {
        match params.to_released() {
            Some(change) => Ok(self.change(change).await?.0),
            None => self.call(params).await,
        }
    }

    /// Returns the estimated sizes of the keyspaces that this client may use, by keyspace ID. A keyspace is missing until it has
    /// been measured, and older nodes report none.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn keyspace_sizes(&self) -> Result<BTreeMap<KeyspaceId, KeyspaceSize>, Error> {
        match self.call(&GetKeyspaceSizes::default()).await {
            Err(error) if error.is_not_understood() => Ok(BTreeMap::new()),
            sizes => sizes,
        }
    }

    /// Returns the settings of the keyspaces that this client may use, by keyspace ID. A field that is `None` has its default.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn keyspace_settings(&self) -> Result<BTreeMap<KeyspaceId, KeyspaceSettings>, Error> {
        match self.call(&GetKeyspaceSettings::default()).await {
            // In a cluster with an older node, the definitions have all settings.
            Err(error) if error.is_not_understood() => {}
            settings => return settings,
        }
        let view = self.cluster().await?;
        Ok(view
            .keyspaces
            .iter()
            .map(|keyspace| (keyspace.id, keyspace.settings(&view.topology)))
            .collect())
    }
}
