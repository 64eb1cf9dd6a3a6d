//! The true replication lag: the writes that their coordinator has stored and another datacenter lacks.

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::{Dot, is_of_life};

use super::Recorder;
use super::state::Watched;
use crate::history::KeyId;

/// A write that no node of `dc` has.
pub(crate) struct Unreplicated {
    pub(crate) coordinator: NodeIndex,
    pub(crate) dc: DcIndex,
    pub(crate) key: KeyId,
    pub(crate) dot: Dot,
    /// When the coordinator was first seen to store the write.
    pub(crate) since: MonoTime,
}

impl Recorder {
    /// The writes that a datacenter certainly lacks now. A write that arrived there and was later lost does not count as lag.
    pub(crate) fn unreplicated(&self, members: &[(NodeIndex, DcIndex)]) -> Vec<Unreplicated> {
        let Watched { new, mut open } = std::mem::take(&mut self.state().watched);
        for (key, dot, node, since) in new {
            let state = self.state();
            let mut lives = state.history.incarnations.get(&node).into_iter().flatten();
            if lives.any(|life| is_of_life(dot.incarnation, *life)) {
                let local = members.iter().find(|(member, _)| *member == node).map(|(_, dc)| dc);
                let remote = members.iter().filter(|(_, dc)| Some(dc) != local);
                open.extend(remote.map(|(_, dc)| (key, dot, node, since, *dc)));
            }
        }
        let mut lacking = Vec::new();
        open.retain(|&(key, dot, coordinator, since, dc)| {
            let write = Unreplicated { coordinator, dc, key, dot, since };
            let lacks = self.lacks(&write);
            lacking.extend((lacks == Some(true)).then_some(write));
            lacks != Some(false)
        });
        self.state().watched.open = open;
        lacking
    }

    /// Whether a datacenter lacks a write; `None` while one of its replicas is unreadable.
    fn lacks(
        &self,
        &Unreplicated { coordinator, dc, key, dot, .. }: &Unreplicated,
    ) -> Option<bool> {
        let state = self.state();
        let history = &state.history;
        let of = history.keys.get(key.0)?;
        let replicas: Vec<_> =
            of.all_owners().filter(|(_, its)| *its == dc).map(|(node, _)| node).collect();
        let timestamp = history.cells.get(&(key, dot)).map(|cell| cell.timestamp);
        if of.counts.get(usize::from(dc.0)).is_none_or(|count| *count == 0)
            || replicas.iter().chain([&coordinator]).any(|node| history.has_forgotten(*node))
            || history.is_purged(key, (timestamp, dot), MonoTime::from_nanos(u64::MAX))
        {
            return Some(false);
        }
        drop(state);
        let mut lacks = Some(true);
        for node in replicas {
            match self.read(node, key) {
                Some(Ok(Some(record))) if self.state().is_in(key, &record, dot) => {
                    return Some(false);
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => lacks = None,
            }
        }
        lacks
    }
}
