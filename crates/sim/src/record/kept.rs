//! Checks that durable writes survive a restart.
//!
//! Reports
//! - `I1/P1 a restart keeps what was durable`: A node that restarts on an undamaged disk still has
//!   every write that it held durably.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::Dot;

use super::Recorder;
use super::state::State;
use crate::history::{Key, KeyId};

impl Recorder {
    /// Checks that a restarted node still has every write that it had stored durably, or one that supersedes it.
    pub fn check_kept(&self, node: NodeIndex) {
        let keys = self.state.lock().history.keys.len();
        for key in (0..keys).map(KeyId) {
            let owned = self.state.lock().held_by(node, key);
            if owned.is_empty() {
                continue;
            }
            let record = match self.read(node, key) {
                Some(Ok(Some(record))) => record,
                Some(Ok(None)) => Record::empty(self.state.lock().conflict_of(key)),
                Some(Err(_)) | None => continue,
            };
            let lost = self.state.lock().lost(key, &record, &owned);
            if let Some(dot) = lost {
                let detail =
                    format!("node {} held {dot} of key {} and started without it", node.0, key.0);
                self.find_for(key, "I1/P1 a restart keeps what was durable", detail);
            }
        }
    }
}

impl State {
    /// The cells of `key` that `node` was seen to store since its last data loss.
    fn held_by(&self, node: NodeIndex, key: KeyId) -> Vec<Dot> {
        let owns = |key: &Key| key.owners.iter().any(|(owner, _)| *owner == node);
        if !self.history.keys.get(key.0).is_some_and(owns) {
            // Expect nothing of a former owner, because it may have dropped the key.
            return Vec::new();
        }
        let forgot = self.history.forgettings.iter().filter(|forgot| forgot.node == node);
        let forgot = forgot.map(|forgot| forgot.at).max();
        let is_held = |dot: &Dot| {
            let holders = self.history.holders.get(&(key, *dot));
            holders.and_then(|nodes| nodes.get(&node)).is_some_and(|at| Some(*at) > forgot)
        };
        self.known(key).map(|(dot, _)| dot).filter(is_held).collect()
    }

    fn lost(&self, key: KeyId, record: &Record, held: &[Dot]) -> Option<Dot> {
        let is_purged = |dot: &Dot| {
            let timestamp = self.history.cells.get(&(key, *dot)).map(|cell| cell.timestamp);
            self.history.is_purged(key, (timestamp, *dot), MonoTime::from_nanos(u64::MAX))
        };
        held.iter().copied().find(|dot| !self.is_in(key, record, *dot) && !is_purged(dot))
    }
}
