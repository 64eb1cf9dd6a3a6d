//! Administrative requests: keyspaces, topology, node status and fault injection.
//!
//! Any node can coordinate these requests, except those that name a specific node. Reads are
//! retried on another node like a get. Changes are not retried if they may have been applied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace as KeyspaceDefinition;
use atoll_protocol::topology::{Edit as TopologyEdit, KeyspaceEdit, PasswordHash, Topology};
use atoll_protocol::version::Dot;
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{
    ActivityReport, ClusterView, ConditionsReport, Explanation, FaultCommand, HintsCommand,
    HintsReport, Invalid, KeyspaceReport, ListenersReport, NodeReport, RepairCommand, RepairReport,
    Reply, Request, Revocations, ScalingStatus, StorageReport, TombstonesReport,
};
use bytes::Bytes;

use super::Client;
use crate::dispatch::{Aim, Job};
use crate::error::{Error, Operation};

impl Client {
    /// Creates a keyspace of any kind, and returns the number of nodes that already have its
    /// definition. Requires an admin certificate, and a majority of the voters.
    ///
    /// # Errors
    /// - [`ErrorKind::Denied`](crate::ErrorKind::Denied) without an admin certificate.
    /// - [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if the name is taken, the definition is
    ///   incompatible with the topology, or a setting needs a later cluster version.
    pub async fn create_keyspace(&self, params: impl Into<CreateKeyspace>) -> Result<u16, Error> {
        let known_by = self.call(&params.into()).await?.known_by;
        // The keyspace exists even if this refresh fails; its first request refreshes again.
        if let Err(error) = self.dispatcher.refresh().await {
            tracing::debug!(%error, "cannot fetch the new keyspace");
        }
        Ok(known_by)
    }

    /// Returns the keyspace definitions known to the coordinator.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn keyspaces(&self) -> Result<Vec<Arc<KeyspaceDefinition>>, Error> {
        Ok(self.cluster().await?.keyspaces.into())
    }

    /// Lists the keyspaces visible to this client, with their grants.
    ///
    /// Admins also see dropped keyspaces that can still be restored.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn keyspace_reports(&self) -> Result<Vec<KeyspaceReport>, Error> {
        let job = self.control(Request::Keyspaces, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Keyspaces(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Alters a keyspace, or restores a dropped one with [`KeyspaceEdit::Name`], and returns its
    /// new state.
    ///
    /// Idempotent. Requires an admin certificate or an admin grant on the keyspace.
    ///
    /// # Errors
    /// See [`change_topology`](Self::change_topology).
    pub async fn change_keyspace(
        &self,
        keyspace: &str,
        edit: KeyspaceEdit,
    ) -> Result<KeyspaceReport, Error> {
        let keyspace = Name::new(keyspace).map_err(|error| Error::message(&error))?;
        self.changed_keyspace(Request::ChangeKeyspace { keyspace, edit }).await
    }

    /// Drops a keyspace. It can be restored with its data during the retention period `keep`.
    ///
    /// Dropping it again only changes that period. Requires an admin certificate or an admin grant
    /// on the keyspace.
    ///
    /// # Errors
    /// See [`change_keyspace`](Self::change_keyspace).
    pub async fn drop_keyspace(
        &self,
        keyspace: &str,
        keep: Duration,
    ) -> Result<KeyspaceReport, Error> {
        let keyspace = Name::new(keyspace).map_err(|error| Error::message(&error))?;
        self.changed_keyspace(Request::DropKeyspace { keyspace, keep }).await
    }

    async fn changed_keyspace(&self, request: Request) -> Result<KeyspaceReport, Error> {
        let answer = self.dispatcher.run(&self.control(request, Operation::Write)).await?;
        match &answer.reply {
            Reply::Keyspaces(reports) => reports
                .first()
                .cloned()
                .ok_or_else(|| answer.malformed("there is no keyspace in it")),
            _ => Err(answer.unexpected()),
        }
    }

    /// Fetches the coordinator's view of the topology and keyspaces.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn cluster(&self) -> Result<ClusterView, Error> {
        self.dispatcher.refresh().await
    }

    /// Returns each datacenter's autoscaling status, as reported by the node that makes its scaling
    /// decisions. Datacenters without such a node are omitted.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn scaling(&self) -> Result<Vec<ScalingStatus>, Error> {
        let answer = self.dispatcher.run(&self.control(Request::Scaling, Operation::Read)).await?;
        match answer.reply {
            Reply::Scaling(status) => Ok(status),
            _ => Err(answer.unexpected()),
        }
    }

    /// Returns the full topology, including removed nodes and nodes that hold no data.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn topology(&self) -> Result<Topology, Error> {
        self.topology_of(self.topology_job()).await
    }

    /// Applies `edits` atomically and returns the resulting topology.
    ///
    /// Idempotent. Requires an admin certificate.
    ///
    /// # Errors
    /// - [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if an edit cannot be applied.
    /// - [`ErrorKind::Denied`](crate::ErrorKind::Denied) without an admin certificate.
    /// - [`ErrorKind::Unknown`](crate::ErrorKind::Unknown) if too few voters responded. The edits
    ///   may still be applied.
    pub async fn change_topology(&self, edits: Vec<TopologyEdit>) -> Result<Topology, Error> {
        self.topology_of(self.control(Request::EditTopologyWithScaling(edits), Operation::Write))
            .await
    }

    /// Replaces the `lost` topology voters with other nodes, without contacting the lost ones.
    ///
    /// Use this when a majority of the voters is permanently lost. Requires an admin certificate.
    ///
    /// # Errors
    /// - [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if a node not listed in `lost` is
    ///   unreachable.
    /// - [`ErrorKind::Denied`](crate::ErrorKind::Denied) without an admin certificate.
    pub async fn replace_voters(&self, lost: Vec<Name>) -> Result<Topology, Error> {
        let replace = self.control(Request::ReplaceVoters { lost }, Operation::Write);
        let nodes = self.topology_of(replace).await?;
        // The reply lists only the nodes, and another node may not have the change yet.
        let whole = self.topology().await.ok();
        Ok(whole.filter(|whole| whole.epoch() >= nodes.epoch()).unwrap_or(nodes))
    }

    /// Reads the topology, as the result of no edits.
    pub(super) fn topology_job(&self) -> Job {
        self.control(Request::EditTopologyWithScaling(Vec::new()), Operation::Read)
    }

    pub(super) async fn topology_of(&self, job: Job) -> Result<Topology, Error> {
        let (answer, last) = self.dispatcher.run_for_topology(job).await?;
        match answer.reply {
            Reply::Topology => last.topology_in(&answer).await,
            _ => Err(answer.unexpected()),
        }
    }

    /// Returns a status report for each node.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn status(&self) -> Result<Vec<NodeReport>, Error> {
        let answer = self.dispatcher.run(&self.control(Request::Status, Operation::Read)).await?;
        match answer.reply {
            Reply::Status(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Returns a storage engine report for each node.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn storage(&self) -> Result<Vec<StorageReport>, Error> {
        let answer = self.dispatcher.run(&self.control(Request::Storage, Operation::Read)).await?;
        match answer.reply {
            Reply::Storage(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Runs an anti-entropy repair command on every node and returns one report per node.
    ///
    /// Commands are idempotent. All except [`RepairCommand::Status`] require an admin certificate.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out. Returns
    /// [`ErrorKind::Denied`](crate::ErrorKind::Denied) without the required certificate.
    pub async fn repair(&self, command: RepairCommand) -> Result<Vec<RepairReport>, Error> {
        let job = self.control(Request::Repair(command), Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Repair(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Runs a hinted handoff command on every node and returns one report per node.
    ///
    /// Commands are safe to retry. All except [`HintsCommand::List`] require an admin certificate.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out. Returns
    /// [`ErrorKind::Denied`](crate::ErrorKind::Denied) without the required certificate.
    pub async fn hints(&self, command: HintsCommand) -> Result<Vec<HintsReport>, Error> {
        let job = self.control(Request::Hints(command), Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Hints(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Reports, for each node, the tombstones and expired values that it has yet to purge.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn tombstones(&self) -> Result<Vec<TombstonesReport>, Error> {
        let job = self.control(Request::Tombstones, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Tombstones(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Returns each node's health conditions.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn conditions(&self) -> Result<Vec<ConditionsReport>, Error> {
        let job = self.control(Request::Conditions, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Conditions(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Returns each node's background activity and counters.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn activity(&self) -> Result<Vec<ActivityReport>, Error> {
        let job = self.control(Request::Activity, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Activity(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Returns each node's listeners other than QUIC, such as its admin port.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn listeners(&self) -> Result<Vec<ListenersReport>, Error> {
        let job = self.control(Request::Listeners, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Listeners(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Adds signed, PEM-encoded certificate revocation lists to those on every node.
    ///
    /// Returns the revoked certificates and the nodes that were updated. Other nodes catch up when
    /// they return. Requires an admin certificate unless `lists` is empty.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out. Returns
    /// [`ErrorKind::Denied`](crate::ErrorKind::Denied) without the required certificate, and
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if `lists` is invalid.
    pub async fn revoke(&self, lists: String) -> Result<Revocations, Error> {
        let job = self.control(Request::Revocations { lists }, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Revocations(revocations) => Ok(revocations),
            _ => Err(answer.unexpected()),
        }
    }

    /// Returns the state of a key on each of its replicas.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn explain(
        &self,
        keyspace: &str,
        key: impl AsRef<[u8]>,
    ) -> Result<Explanation, Error> {
        Ok(self.explain_with_metadata(keyspace, key).await?.0)
    }

    /// Like [`explain`](Self::explain), and also returns the bytes of metadata of each version in a merged keyspace.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn explain_with_metadata(
        &self,
        keyspace: &str,
        key: impl AsRef<[u8]>,
    ) -> Result<(Explanation, BTreeMap<Dot, u64>), Error> {
        let keyspace = Name::new(keyspace).map_err(|error| Error::message(&error))?;
        let key = Bytes::copy_from_slice(key.as_ref());
        let job = self.control(Request::Explain { keyspace, key }, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Explain(explanation) => {
                Ok((explanation, codec::decode_payload(&answer.payload).unwrap_or_default()))
            }
            _ => Err(answer.unexpected()),
        }
    }

    /// Sets, clears or lists the injected network faults of one node. Requires an admin
    /// certificate.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if the cluster has no such node.
    pub async fn fault(&self, node: &str, command: FaultCommand) -> Result<Vec<String>, Error> {
        let name = Name::new(node).map_err(|error| Error::message(&error))?;
        self.check_node(&name).await?;
        let operation = match command {
            FaultCommand::Show => Operation::Read,
            FaultCommand::Heal | FaultCommand::Set { .. } => Operation::Write,
        };
        let job = self.control(Request::Fault(command), operation);
        let answer = self.dispatcher.run(&Job { aim: Aim::Node(name), ..job }).await?;
        match answer.reply {
            Reply::Faults(lines) => Ok(lines),
            _ => Err(answer.unexpected()),
        }
    }

    /// Registers the hash of a single-use login token for the web console of `node`, and returns
    /// the token's lifetime. Not a stable interface.
    ///
    /// # Errors
    /// [`ErrorKind::Denied`](crate::ErrorKind::Denied) without an admin certificate.
    #[doc(hidden)]
    pub async fn console_link(&self, node: &Name, token: PasswordHash) -> Result<Duration, Error> {
        self.check_node(node).await?;
        let job = self.control(Request::ConsoleLink(token), Operation::Write);
        let answer = self.dispatcher.run(&Job { aim: Aim::Node(node.clone()), ..job }).await?;
        match answer.reply {
            Reply::ConsoleLink(lifetime) => Ok(lifetime),
            _ => Err(answer.unexpected()),
        }
    }

    fn control(&self, request: Request, operation: Operation) -> Job {
        Job::control(request, operation, &self.profile)
    }

    /// Checks that the node exists, refreshing the topology if it is unknown.
    pub(super) async fn check_node(&self, name: &Name) -> Result<(), Error> {
        if self.dispatcher.snapshot().peer_by_name(name).is_none() {
            self.dispatcher.refresh().await?;
        }
        let snapshot = self.dispatcher.snapshot();
        if snapshot.peer_by_name(name).is_some() {
            return Ok(());
        }
        let topology = snapshot.topology();
        let nodes = topology.holders().filter_map(|index| topology.node(index));
        let names = nodes.map(|node| node.name.as_str());
        let known = names.collect::<Vec<_>>().join(", ");
        let detail = format!("the cluster has no node `{name}`; it has {known}");
        Err(Error::Invalid(Invalid::Fault { detail }))
    }
}
