//! Keeps the keys of resident keyspaces out of the hints of other datacenters.

use std::collections::BTreeSet;

use atoll_protocol::ids::{KeyspaceId, NodeIndex};

use super::Handoff;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::StoredKey;

impl Handoff {
    /// Whether a residency rule forbids a new hint for `key` here. A replica takes hints until it has handed the key over.
    pub(super) fn is_excluded(&self, key: &StoredKey) -> bool {
        let cluster = &self.inner.cluster;
        StoredKey::keyspace_in(key.as_bytes())
            .is_some_and(|id| cluster.view().topology.excludes(id, cluster.own_dc()))
            && !self.replicates(cluster.own(), key)
            && !seeded_bug(Mutant::TouchHintKeptAbroad)
    }

    /// A node for which a hint of one of `keyspaces` is stored. Hints that their target no longer needs are passed on first.
    ///
    /// Cost: reads the keys of all hints.
    pub(crate) async fn target_of_any(
        &self,
        keyspaces: &BTreeSet<KeyspaceId>,
    ) -> Result<Option<NodeIndex>, String> {
        // This waits for the hints that are queued.
        if !self.settle(Vec::new()).await {
            return Err("the hints cannot be written".to_owned());
        }
        let targets: Vec<NodeIndex> = self
            .inner
            .backlogs
            .all()
            .filter(|(_, backlog)| backlog.waiting().hints > 0)
            .map(|(target, _)| target)
            .collect();
        for target in targets {
            let mut after = None;
            loop {
                let mut hints =
                    self.hints_after(target, after).await.ok_or("the hints cannot be read")?;
                let Some(last) = hints.last().cloned() else { break };
                hints.retain(|hint| {
                    StoredKey::keyspace_in(hint.key.as_bytes())
                        .is_some_and(|id| keyspaces.contains(&id))
                });
                if !hints.is_empty() {
                    self.pass_on(target, hints).await;
                    return Ok(Some(target));
                }
                after = Some(last);
            }
        }
        Ok(None)
    }
}
