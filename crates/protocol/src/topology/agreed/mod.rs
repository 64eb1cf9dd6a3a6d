//! The replication factors whose placement the topology maintains, from cluster version 3.
//!
//! A change of nodes plans moves only for *agreed* tables: factors 1 to 3, and those listed here. Any other table would be
//! recomputed from the new nodes, which changes owners without moving data. Before cluster version 8, keyspaces are
//! created without a vote, so:
//!
//! 1. A node creates a keyspace only while its tables are *open*. Otherwise it first has the voters open them.
//! 2. An unused table is *closed*. It is still maintained, but no node that knows this creates a keyspace for it.
//! 3. It is dropped once every member has that topology and confirms that no keyspace uses the table.
//!
//! Invariant: finalization closes the tables of all other possible factors instead of dropping them, so it moves no data.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Canonical;
use super::{ClusterVersion, Refusal, Topology};
use crate::collections::VecMap;
use crate::ids::DcIndex;
use crate::limits::REPLICATION_FACTOR_MAX;
use crate::mutants::{Mutant, seeded_bug};

/// Placement tables up to this replication factor are always maintained, so a new keyspace can use them without a vote.
pub(super) const COMMON_FACTOR_MAX: u8 = 3;

/// A placement table: a datacenter and a replication factor.
pub type TableId = (DcIndex, u8);

/// A change to the set of placement tables that the topology maintains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TableEdit {
    /// Lets keyspaces use these tables.
    Open(BTreeSet<TableId>),
    /// Stops the creation of keyspaces for these tables.
    Close(BTreeSet<TableId>),
    /// Drops all closed tables. Valid only for the epoch in which the members confirmed that they are unused.
    DropClosed,
}

/// The placement tables that the topology maintains for replication factors above [`COMMON_FACTOR_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AgreedTables(VecMap<TableId, TableState>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum TableState {
    Open,
    Closed,
}

impl AgreedTables {
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        canonical.number(self.0.len() as u64);
        for (&(dc, factor), state) in &self.0 {
            canonical.number(dc.0.into()).number(factor.into()).number(*state as u64);
        }
    }
}

impl Topology {
    /// Whether the topology maintains this placement table, so that data is moved to its new owners when nodes change. Before
    /// cluster version 3, every table is maintained.
    #[doc(hidden)]
    pub fn is_agreed(&self, table: TableId) -> bool {
        self.table_state(table).is_some()
    }

    /// Whether a new keyspace may use `table`.
    #[doc(hidden)]
    pub fn is_open(&self, table: TableId) -> bool {
        self.table_state(table) == Some(TableState::Open)
    }

    /// Whether keyspaces in a new cluster may use this placement table without a vote.
    #[doc(hidden)]
    pub fn is_open_at_founding(&self, (dc, factor): TableId) -> bool {
        factor <= COMMON_FACTOR_MAX || self.dc(dc).is_some_and(|dc| dc.replication_factor == factor)
    }

    /// The maintained placement tables that can be dropped when no keyspace uses them.
    #[doc(hidden)]
    pub fn optional_tables(&self) -> impl Iterator<Item = TableId> {
        self.agreed.iter().flat_map(|agreed| agreed.0.keys().copied())
    }

    /// Makes a client's copy of the topology plan moves by the rules of cluster version 3, for the placement tables `in_use`.
    #[doc(hidden)]
    #[must_use]
    pub fn planning_for(mut self, in_use: BTreeSet<TableId>) -> Self {
        self.agreed = Some(Arc::default());
        self.open_tables(in_use);
        self
    }

    /// Initializes the set of maintained placement tables when the cluster reaches version 3. All possible tables are kept, but
    /// new keyspaces may use only those that the topology is known to need.
    pub(super) fn start_agreeing_tables(&mut self) {
        let mut possible: BTreeSet<TableId> = self.owners.tables.keys().copied().collect();
        for dc in self.dc_indices() {
            let factors = (1..=REPLICATION_FACTOR_MAX).take(self.candidates(dc).len());
            possible.extend(factors.map(|factor| (dc, factor)));
        }
        self.agreed = Some(Arc::default());
        if !seeded_bug(Mutant::FinalizationDropsTables) {
            self.set_tables(possible, TableState::Closed);
        }
        let defaults = self.dc_indices().zip(self.dcs.iter().map(|dc| dc.replication_factor));
        self.open_tables(defaults.chain(self.factors.tables()).collect::<Vec<_>>());
        self.drop_unagreed_tables();
    }

    pub(super) fn change_tables(&mut self, edit: TableEdit) -> Result<(), Refusal> {
        self.require_version(ClusterVersion::V3, "changing the placement tables")?;
        match edit {
            TableEdit::Open(tables) => self.open_tables(tables),
            TableEdit::Close(mut tables) => {
                tables.retain(|table| self.is_agreed(*table));
                self.set_tables(tables, TableState::Closed);
            }
            TableEdit::DropClosed => {
                if let Some(agreed) = &mut self.agreed {
                    Arc::make_mut(agreed).0.retain(|_, state| *state == TableState::Open);
                }
                self.drop_unagreed_tables();
            }
        }
        Ok(())
    }

    pub(super) fn open_tables(&mut self, tables: impl IntoIterator<Item = TableId>) {
        self.set_tables(tables, TableState::Open);
    }

    pub(super) fn has_legal_tables(&self) -> bool {
        let factors = COMMON_FACTOR_MAX + 1..=REPLICATION_FACTOR_MAX;
        self.optional_tables()
            .all(|(dc, factor)| self.dc(dc).is_some() && factors.contains(&factor))
    }

    fn set_tables(&mut self, tables: impl IntoIterator<Item = TableId>, state: TableState) {
        let Some(agreed) = &mut self.agreed else { return };
        let optional = tables.into_iter().filter(|(_, factor)| *factor > COMMON_FACTOR_MAX);
        Arc::make_mut(agreed).0.extend(optional.map(|table| (table, state)));
    }

    fn table_state(&self, table: TableId) -> Option<TableState> {
        match &self.agreed {
            Some(agreed) if table.1 > COMMON_FACTOR_MAX => agreed.0.get(&table).copied(),
            _ => Some(TableState::Open),
        }
    }
}
