//! Reports the conditions (active problems) of each node.

use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Condition;

use super::Reports;

impl Reports {
    /// This node's conditions. After startup it first waits for its peers to verify its data directory, so that an operator does
    /// not move on to the next node while this one may be outdated.
    pub(crate) async fn own_conditions(&self, deadline: MonoTime) -> Vec<Condition> {
        if !self.parts.directory.awaits_cluster() {
            self.parts.wait_for_peers(deadline).await;
        }
        if let Some(certificates) = &self.parts.certificates {
            // Refresh the warnings, because the caller's own certificate may be about to expire.
            certificates.warn();
        }
        self.current_conditions()
    }

    pub(super) fn current_conditions(&self) -> Vec<Condition> {
        self.parts.changes.report_losses();
        self.parts.epochs.report_vote();
        self.report_collisions();
        self.parts.deps.conditions.list()
    }

    fn report_collisions(&self) {
        let (view, conditions) = (self.cluster.view(), &self.parts.deps.conditions);
        match view.keyspaces.collisions().find(|(first, _)| view.keyspace(first).is_some()) {
            None => conditions.clear(ConditionKind::KeyspaceIdShared, ""),
            Some((first, second)) => {
                let detail = format!(
                    "keyspaces `{first}` and `{second}` have the same id, and share their data; export it, load it into new keyspaces with other names, and drop `{first}`"
                );
                conditions.raise(ConditionKind::KeyspaceIdShared, "", detail);
            }
        }
    }
}
