//! Opens placement tables for new keyspaces, and drops unused ones. A table lists the partition owners for one datacenter and
//! replication factor. `protocol::topology::agreed` has the rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::topology::{Edit, Refusal, SectionEdit, TableEdit, TableId, Topology};
use atoll_protocol::wire::methods::GetTablesInUse;

use super::{ChangeError, Epochs};
use crate::cluster::net::OnNode;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;
use crate::runtime::workers::{Next, Report, Worker};

/// How often the agreed tables are compared with those in use.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for the members' confirmations, and for a decision.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a placement table must be unused before it is closed. This is the longest request timeout, so a request that has just
/// opened the table can still create its keyspace.
const UNUSED_MIN: Duration = Duration::from_secs(60);

/// The worker that opens the placement tables that keyspaces use, and drops the others. It acts only on the first live voter.
pub(super) struct TableKeeper {
    epochs: Epochs,
    /// The open tables that no keyspace uses, and since when.
    unused: (BTreeSet<TableId>, MonoTime),
}

impl TableKeeper {
    pub(super) fn new(epochs: Epochs) -> Self {
        Self { epochs, unused: Default::default() }
    }

    async fn due_edits(&mut self, topology: &Topology, used: &BTreeSet<TableId>) -> Vec<Edit> {
        let now = self.epochs.inner.deps.env.mono();
        let unused = topology.optional_tables().filter(|table| !used.contains(table));
        let (open, closed): (BTreeSet<_>, _) = unused.partition(|table| topology.is_open(*table));
        if open != self.unused.0 {
            self.unused = (open.clone(), now);
        }
        if !closed.is_empty()
            && let Some(used) = self.epochs.confirm_tables(topology).await
        {
            keep_only(used).into()
        } else if !used.iter().all(|table| topology.is_open(*table)) {
            vec![table_edit(TableEdit::Open(used.clone()))]
        } else if !open.is_empty() && now.since(self.unused.1) >= UNUSED_MIN {
            vec![table_edit(TableEdit::Close(open))]
        } else {
            Vec::new()
        }
    }
}

impl Worker for TableKeeper {
    async fn step(&mut self, report: &Report) -> Next {
        let epochs = self.epochs.clone();
        let deps = &epochs.inner.deps;
        let view = deps.cluster.view();
        if !deps.is_first_live_voter(&view.topology)
            || deps.replica.standing() != ServingState::Serving
        {
            return Next::Wait(POLL_INTERVAL);
        }
        let edits = self.due_edits(&view.topology, view.tables_in_use()).await;
        let deadline = deps.env.mono().after(TIMEOUT);
        if !edits.is_empty()
            && let Err(error) = epochs.change_planned(&view.topology, edits, deadline).await
        {
            report.error(format!("the placement tables are not updated: {error}"));
        }
        Next::Wait(POLL_INTERVAL)
    }
}

impl Epochs {
    /// The tables that the voters must open before `keyspace` is created.
    pub(crate) fn tables_to_open(
        &self,
        keyspace: &Keyspace,
        topology: &Topology,
    ) -> BTreeSet<TableId> {
        // The first decision of a new cluster drops unused tables without asking the members, so rely only on those that it
        // keeps.
        let is_founding = topology.epoch() == Epoch(1)
            && self.founding_version() >= ClusterVersion::V3
            && self.is_founding(topology);
        let is_open = |table: &TableId| {
            if is_founding {
                topology.is_open_at_founding(*table)
            } else {
                topology.is_open(*table) || seeded_bug(Mutant::KeyspaceBeforeItsTable)
            }
        };
        keyspace.pairs(topology).filter(|table| !is_open(table)).collect()
    }

    /// Asks the voters to open the tables of `keyspace`. Returns the resulting topology, if that needed a decision.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub(crate) async fn open_tables(
        &self,
        keyspace: &Keyspace,
        deadline: MonoTime,
    ) -> Result<Option<Arc<Topology>>, ChangeError> {
        let mut topology = self.inner.deps.cluster.view().topology.clone();
        if topology.epoch() == Epoch(1) && !self.tables_to_open(keyspace, &topology).is_empty() {
            topology = self.change(Vec::new(), deadline).await?;
        }
        let tables = self.tables_to_open(keyspace, &topology);
        if tables.is_empty() {
            return Ok(None);
        }
        if topology.epoch() == Epoch(1) {
            let (found, fix) = ("some voters have never connected", "start all nodes, then retry");
            return Err(Refusal { found: found.to_owned(), fix: fix.to_owned() }.into());
        }
        self.change(vec![table_edit(TableEdit::Open(tables))], deadline).await.map(Some)
    }

    /// The tables that this node's keyspaces use, dropped keyspaces included. `None` if the node may not know all of its keyspaces,
    /// or could still create one under a topology before `epoch`.
    pub(crate) fn tables_in_use(&self, epoch: Epoch) -> Option<BTreeSet<TableId>> {
        let Deps { cluster, replica, .. } = &self.inner.deps;
        let view = cluster.settled_view()?;
        (view.topology.epoch() >= epoch && replica.standing() == ServingState::Serving)
            .then(|| view.tables_in_use().clone())
    }

    /// The tables in use at any member of `topology`; `None` unless all of them answer.
    async fn confirm_tables(&self, topology: &Topology) -> Option<BTreeSet<TableId>> {
        let deps = &self.inner.deps;
        let mut used = self.tables_in_use(topology.epoch())?;
        if seeded_bug(Mutant::TableDroppedUnconfirmed) {
            return Some(used);
        }
        let others = topology.node_indices().filter(|node| *node != deps.cluster.own());
        if !others.clone().all(|node| deps.lives(node)) {
            return None;
        }
        for tables in
            join_all(others.map(|node| self.tables_in_use_at(node, topology.epoch()))).await
        {
            used.extend(tables?);
        }
        Some(used)
    }

    /// [`Self::tables_in_use`] at any node; also `None` if it does not answer.
    pub(crate) async fn tables_in_use_at(
        &self,
        node: NodeIndex,
        epoch: Epoch,
    ) -> Option<BTreeSet<TableId>> {
        let deps = &self.inner.deps;
        if node == deps.cluster.own() {
            return self.tables_in_use(epoch);
        }
        let request = OnNode(GetTablesInUse::new(epoch));
        deps.peers.invoke(node, &request, deps.env.mono().after(TIMEOUT)).await.ok()?
    }
}

/// The edits that drop all closed tables except the `used` ones.
pub(super) fn keep_only(used: BTreeSet<TableId>) -> [Edit; 2] {
    [TableEdit::Open(used), TableEdit::DropClosed].map(table_edit)
}

fn table_edit(edit: TableEdit) -> Edit {
    SectionEdit::Tables(edit).to_edit()
}
