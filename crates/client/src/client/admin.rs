//! What operators ask: keyspaces, the state of nodes and keys, faults.
//!
//! Any node answers for the cluster, except that a fault command goes to exactly the node whose links it is about.
//! Requests that read are repeated elsewhere like a get; those that change something are not once they were sent.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace as KeyspaceDefinition;
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::{Edit as TopologyEdit, KeyspaceEdit, PasswordHash, Topology};
use atoll_protocol::wire::{
    ActivityReport, ClusterView, ConditionsReport, Explanation, FaultCommand, HintsCommand,
    HintsReport, Invalid, KeyspaceReport, KeyspaceRequest, ListenersReport, NodeReport,
    RepairCommand, RepairReport, Reply, Request, Revocations, ScalingStatus, StorageReport,
    TombstonesReport,
};
use bytes::Bytes;

use super::Client;
use crate::dispatch::{Aim, Job};
use crate::error::{Error, Operation};

impl Client {
    /// Creates a keyspace and returns how many nodes know it already. Needs an admin certificate.
    ///
    /// # Errors
    /// [`ErrorKind::Denied`](crate::ErrorKind::Denied) without that certificate;
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if it does not fit the topology or the name is taken.
    pub async fn create_keyspace(&self, request: KeyspaceRequest) -> Result<u16, Error> {
        self.create(Request::CreateKeyspace(request)).await
    }

    /// The same where keys lie in groups: those that share the part that `grouping` names lie together, in order. All nodes must run
    /// this version or a later one.
    ///
    /// # Errors
    /// As [`create_keyspace`](Self::create_keyspace).
    pub async fn create_grouped_keyspace(
        &self,
        request: KeyspaceRequest,
        grouping: Grouping,
    ) -> Result<u16, Error> {
        self.create(Request::CreateGroupedKeyspace(request, grouping)).await
    }

    /// The same for a serial keyspace, whatever the conflict mode of `request`. All nodes must run this version or a later one.
    ///
    /// # Errors
    /// As [`create_keyspace`](Self::create_keyspace).
    pub async fn create_serial_keyspace(
        &self,
        request: KeyspaceRequest,
        grouping: Grouping,
    ) -> Result<u16, Error> {
        self.create(Request::CreateSerialKeyspace(request, grouping)).await
    }

    async fn create(&self, request: Request) -> Result<u16, Error> {
        let job = self.control(request, Operation::Write);
        let answer = self.dispatcher.run(&job).await?;
        let Reply::KeyspaceCreated { known_by } = answer.reply else {
            return Err(answer.unexpected());
        };
        // It stands whether this client has seen it or not; the first request to it would ask again.
        if let Err(error) = self.dispatcher.refresh().await {
            tracing::debug!(%error, "cannot fetch the new keyspace");
        }
        Ok(known_by)
    }

    /// All keyspaces, as the node that is asked knows them.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn keyspaces(&self) -> Result<Vec<Arc<KeyspaceDefinition>>, Error> {
        Ok(self.cluster().await?.keyspaces.into())
    }

    /// The keyspaces that this client may see, with who else may use them; for admins also those that were dropped and can be restored.
    /// Nodes of a version without grants tell the definitions alone.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn keyspace_reports(&self) -> Result<Vec<KeyspaceReport>, Error> {
        let job = self.control(Request::Keyspaces, Operation::Read);
        let answer = match self.dispatcher.run(&job).await {
            Err(error) if error.is_not_understood() => {
                let report = |keyspace: Arc<KeyspaceDefinition>| {
                    let definition = KeyspaceDefinition::clone(&keyspace);
                    KeyspaceReport { definition, grants: None, dropped_until: None }
                };
                return Ok(self.keyspaces().await?.into_iter().map(report).collect());
            }
            answer => answer?,
        };
        match answer.reply {
            Reply::Keyspaces(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Changes a keyspace, or restores a dropped one with [`KeyspaceEdit::Name`]; returns it as it is then. A repeated change changes
    /// nothing. Needs an admin certificate, or a grant to administer it.
    ///
    /// # Errors
    /// As [`change_topology`](Self::change_topology).
    pub async fn change_keyspace(
        &self,
        keyspace: &str,
        edit: KeyspaceEdit,
    ) -> Result<KeyspaceReport, Error> {
        let keyspace = Name::new(keyspace).map_err(|error| Error::message(&error))?;
        self.changed_keyspace(Request::ChangeKeyspace { keyspace, edit }).await
    }

    /// Takes a keyspace away from all clients. For `keep` it can be restored with its data; dropped once more, only that time changes.
    /// Needs an admin certificate, or a grant to administer it.
    ///
    /// # Errors
    /// As [`change_keyspace`](Self::change_keyspace).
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

    /// Topology and keyspaces, as the node that is asked knows them.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn cluster(&self) -> Result<ClusterView, Error> {
        self.dispatcher.refresh().await
    }

    /// How datacenters scale with their traffic, as the nodes tell that decide. Datacenters without one are left out.
    ///
    /// # Errors
    /// Those of any read; [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) where the asked node is of a version that does not scale.
    pub async fn scaling(&self) -> Result<Vec<ScalingStatus>, Error> {
        let answer = self.dispatcher.run(&self.control(Request::Scaling, Operation::Read)).await?;
        match answer.reply {
            Reply::Scaling(status) => Ok(status),
            _ => Err(answer.unexpected()),
        }
    }

    /// The whole topology, with nodes that hold no data and those that were removed.
    ///
    /// # Errors
    /// Those of any read; [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) where the asked node is of a version whose topology never
    /// changes.
    pub async fn topology(&self) -> Result<Topology, Error> {
        self.topology_after(Vec::new(), Request::Topology, Operation::Read).await
    }

    /// Makes `edits` to the topology, all or none; returns the one that has them. Repeated edits change nothing. Needs an admin
    /// certificate.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if one cannot be made;
    /// [`ErrorKind::Denied`](crate::ErrorKind::Denied) without that certificate;
    /// [`ErrorKind::Unknown`](crate::ErrorKind::Unknown) if too few voters have answered: they may still be made.
    pub async fn change_topology(&self, edits: Vec<TopologyEdit>) -> Result<Topology, Error> {
        let older = Request::ChangeTopology(edits.clone());
        self.topology_after(edits, older, Operation::Write).await
    }

    /// Has other nodes vote on changes of the topology in place of `lost` ones, without asking those. For when a majority of the voters
    /// is gone for good. Needs an admin certificate.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if a node that is not named cannot be reached;
    /// [`ErrorKind::Denied`](crate::ErrorKind::Denied) without that certificate.
    pub async fn replace_voters(&self, lost: Vec<Name>) -> Result<Topology, Error> {
        let replace = self.control(Request::ReplaceVoters { lost }, Operation::Write);
        let nodes = self.topology_of(replace).await?;
        // The answer has the nodes alone, and another node may not have heard of the change yet.
        let whole = self.topology().await.ok();
        Ok(whole.filter(|whole| whole.epoch() >= nodes.epoch()).unwrap_or(nodes))
    }

    /// The topology once it has `edits`. Nodes that do not know this request are asked the `older` one.
    async fn topology_after(
        &self,
        edits: Vec<TopologyEdit>,
        older: Request,
        operation: Operation,
    ) -> Result<Topology, Error> {
        let newest = Request::EditTopologyWithScaling(edits.clone());
        for request in [newest, Request::EditTopology(edits)] {
            match self.topology_of(self.control(request, operation)).await {
                Err(error) if error.is_not_understood() => {}
                topology => return topology,
            }
        }
        self.topology_of(self.control(older, operation)).await
    }

    async fn topology_of(&self, job: Job) -> Result<Topology, Error> {
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Topology => {
                Topology::from_document(&answer.payload).map_err(|error| Error::message(&error))
            }
            _ => Err(answer.unexpected()),
        }
    }

    /// One report for each node, gathered by the node that is asked.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn status(&self) -> Result<Vec<NodeReport>, Error> {
        let answer = self.dispatcher.run(&self.control(Request::Status, Operation::Read)).await?;
        match answer.reply {
            Reply::Status(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// One report on the storage engine of each node, gathered by the node that is asked.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn storage(&self) -> Result<Vec<StorageReport>, Error> {
        let answer = self.dispatcher.run(&self.control(Request::Storage, Operation::Read)).await?;
        match answer.reply {
            Reply::Storage(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Has every node carry out a command on its anti-entropy, through the node that is asked; one report for each. All but
    /// [`RepairCommand::Status`] need an admin certificate, and may be repeated: a second time they change nothing.
    ///
    /// # Errors
    /// Those of any read, and [`ErrorKind::Denied`](crate::ErrorKind::Denied) without that certificate.
    pub async fn repair(&self, command: RepairCommand) -> Result<Vec<RepairReport>, Error> {
        let job = self.control(Request::Repair(command), Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Repair(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Has every node carry out a command on the hints that it holds, through the node that is asked; one report for each. All
    /// but [`HintsCommand::List`] need an admin certificate, and may be repeated.
    ///
    /// # Errors
    /// Those of any read, and [`ErrorKind::Denied`](crate::ErrorKind::Denied) without that certificate.
    pub async fn hints(&self, command: HintsCommand) -> Result<Vec<HintsReport>, Error> {
        let job = self.control(Request::Hints(command), Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Hints(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// The deletions and expired values that wait to be purged, by the node that looks after them, gathered by the node that is
    /// asked; one report for each node.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn tombstones(&self) -> Result<Vec<TombstonesReport>, Error> {
        let job = self.control(Request::Tombstones, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Tombstones(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// What is not as it should be, by node, gathered by the node that is asked. Nodes of a version that does not tell
    /// are told of with the reason; where the asked node is one, that is [`ErrorKind::Invalid`](crate::ErrorKind::Invalid).
    ///
    /// # Errors
    /// Those of any read.
    pub async fn conditions(&self) -> Result<Vec<ConditionsReport>, Error> {
        let job = self.control(Request::Conditions, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Conditions(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// What every node does in the background and what it has counted, gathered by the node that is asked. Nodes of a version that
    /// does not tell are told of with the reason; where the asked node is one, that is
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid).
    ///
    /// # Errors
    /// Those of any read.
    pub async fn activity(&self) -> Result<Vec<ActivityReport>, Error> {
        let job = self.control(Request::Activity, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Activity(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Where every node listens beside its QUIC socket, gathered by the node that is asked: its admin port, for one. Where the
    /// asked node is of a version that does not tell, that is [`ErrorKind::Invalid`](crate::ErrorKind::Invalid).
    ///
    /// # Errors
    /// Those of any read.
    pub async fn listeners(&self) -> Result<Vec<ListenersReport>, Error> {
        let job = self.control(Request::Listeners, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Listeners(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Has all nodes refuse the certificates on signed `lists`, in PEM, beside those that they refuse already; says which these are,
    /// and which nodes have been told. Others learn it when they are back. Needs an admin certificate, unless `lists` is empty.
    ///
    /// # Errors
    /// Those of any read; [`ErrorKind::Denied`](crate::ErrorKind::Denied) without that certificate;
    /// [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if the lists are none, or the asked node is of a version without them.
    pub async fn revoke(&self, lists: String) -> Result<Revocations, Error> {
        let job = self.control(Request::Revocations { lists }, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Revocations(revocations) => Ok(revocations),
            _ => Err(answer.unexpected()),
        }
    }

    /// The state of one key at each of its replicas.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn explain(
        &self,
        keyspace: &str,
        key: impl AsRef<[u8]>,
    ) -> Result<Explanation, Error> {
        let keyspace = Name::new(keyspace).map_err(|error| Error::message(&error))?;
        let key = Bytes::copy_from_slice(key.as_ref());
        let job = self.control(Request::Explain { keyspace, key }, Operation::Read);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Explain(explanation) => Ok(explanation),
            _ => Err(answer.unexpected()),
        }
    }

    /// Changes or shows the emulated faults of exactly one node. Needs an admin certificate.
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

    /// Makes `node` accept the token with this hash for one login to its web console; returns how long it is valid. Not a stable
    /// interface.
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

    /// Refreshes if `name` is not known, and refuses it if it still is not.
    async fn check_node(&self, name: &Name) -> Result<(), Error> {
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
