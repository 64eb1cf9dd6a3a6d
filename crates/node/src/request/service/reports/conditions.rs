//! What is not as it should be, by node.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Condition, ConditionsReport, PeerReply, PeerRequest, Reply};

use super::{NodeAnswer, Reports};
use crate::telemetry::conditions::ConditionKind;

impl Reports {
    /// The conditions of every node. A released node does not know the question: that is no trouble.
    pub(super) async fn conditions(&self, deadline: MonoTime) -> Reply {
        let read = |reply| match reply {
            PeerReply::Conditions(conditions) => Some(conditions),
            _ => None,
        };
        let own = self.own_conditions(deadline);
        let told = self.everyone(&PeerRequest::Conditions, deadline, own, read).await;
        let report = |NodeAnswer { node, dc, told }| ConditionsReport { node, dc, told };
        Reply::Conditions(told.into_iter().map(report).collect())
    }

    /// What is wrong with this node. One that has just started waits for the other nodes' verdicts: its data directory may be
    /// outdated, and an operator should not go on to the next node before that is known.
    pub(in crate::request::service) async fn own_conditions(
        &self,
        deadline: MonoTime,
    ) -> Vec<Condition> {
        self.parts.wait_for_peers(deadline).await;
        if let Some(certificates) = &self.parts.certificates {
            // That of who asks may be one that ends soon.
            certificates.warn();
        }
        self.current_conditions()
    }

    pub(super) fn current_conditions(&self) -> Vec<Condition> {
        self.parts.changes.report_losses();
        self.report_collisions();
        self.parts.deps.conditions.list()
    }

    fn report_collisions(&self) {
        let (view, conditions) = (self.parts.deps.cluster.view(), &self.parts.deps.conditions);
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
