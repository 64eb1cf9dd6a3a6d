//! I44: when a node acknowledges an administrative change, the audit record would survive a power loss.

use std::collections::BTreeMap;

use atoll_node::telemetry::audit::search;
use atoll_prng::Prng;
use atoll_protocol::change::Change;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::topology::PasswordEdit;
use atoll_protocol::wire::methods::GetAudit;
use atoll_protocol::wire::{self, Reply, Request};

use super::Recorder;
use crate::disk::{SimDisk, Survival, Unsynced, Volume};
use crate::plan::Audit;

/// When a node acknowledges a change of a keyspace or password, its record would survive a power
/// loss, unless the disk has failed.
const INVARIANT: &str = "I44 an acknowledged change is in the audit log";

/// The check is skipped after a disk fault whose name contains one of these strings.
const EXCUSES: [&str; 4] = ["error", "disk full", "bit flip", "misdirected"];

/// Tracks the keyspace and password changes requested on one link, so that their audit records can be checked.
#[derive(Default)]
pub(super) struct Commands {
    /// The keyspace or client name that each pending request changes, by request ID.
    pending: BTreeMap<u64, Name>,
    acknowledged: BTreeMap<Name, usize>,
}

impl Commands {
    pub(super) fn on_request(&mut self, id: u64, request: Request) {
        let object: Name = match request {
            Request::CreateKeyspace(new)
            | Request::CreateGroupedKeyspace(new, _)
            | Request::CreateSerialKeyspace(new, _) => new.name,
            Request::ChangeKeyspace { keyspace, .. }
            | Request::DropKeyspace { keyspace, .. }
            | Request::Change(
                Change::Keyspace { keyspace, .. } | Change::DropKeyspace { keyspace, .. },
            ) => keyspace,
            Request::Change(Change::Password(
                PasswordEdit::Create { name, .. } | PasswordEdit::Revoke { name, .. },
            )) => name,
            _ => return,
        };
        self.pending.insert(id, object);
    }

    pub(super) fn on_reply(&mut self, recorder: &Recorder, node: NodeIndex, frame: &Frame) {
        let Some(object) = self.pending.remove(&frame.request) else { return };
        let Some((_, disk)) = recorder.state().engines.get(&node).cloned() else { return };
        if recorder.state().audit == Audit::Off
            || matches!(wire::from_frame(frame), Ok(Reply::Failed(_) | Reply::Changed(Err(_))))
            || disk.is_halted()
            || disk.injected().keys().any(|fault| EXCUSES.iter().any(|word| fault.contains(word)))
        {
            return;
        }
        let acknowledged: &mut usize = self.acknowledged.entry(object.clone()).or_default();
        *acknowledged += 1;
        recorder.reach("audit record checked");
        let durable = durable_outcomes(&disk, &object);
        if durable < *acknowledged {
            recorder.find(
                INVARIANT,
                format!(
                    "n{} acknowledged {acknowledged} changes of `{object}`, and stored {durable}",
                    node.0
                ),
            );
        }
    }
}

fn durable_outcomes(disk: &SimDisk, object: &Name) -> usize {
    let volume: Volume = disk.volume();
    let unsynced: Unsynced = volume.unsynced();
    let image: Volume = volume.image(&unsynced, &Survival::nothing(unsynced.len()));
    let mut query = GetAudit::default();
    query.limit = usize::MAX;
    query.filter.object = Some(object.to_string());
    let page = search(&SimDisk::holding(image, Prng::stream(0, "audit")), query);
    page.records.iter().filter(|record| record.outcome != "started").count()
}
