//! Classifies requests for admission control, and counts those that it refuses.

use atoll_protocol::admission::{Priority, cost};
use atoll_protocol::ids::{DcIndex, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::cache::CacheAction;
use atoll_protocol::redis::{Operation, Step as RedisStep};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::Failure;

use super::ClientService;
use crate::cluster::state::View;
use crate::request::accounts::{AccessKind, Load, RequestClass};
use crate::request::coordinator::needs_other_dcs;
use crate::request::grants::KeyspaceUse;
use crate::runtime::read_memory::ReadKind;
use crate::telemetry::counters::Counter;
use crate::telemetry::request_latency::RequestKind;

/// A request for individual keys. Scans and feeds pace themselves, and are not shed by admission control.
#[derive(Clone, Copy)]
pub(super) struct KeyRequest {
    /// The consistency level; `None` for the default level of a Redis database.
    pub(super) level: Option<Level>,
    pub(super) bytes: usize,
    pub(super) deadline: MonoTime,
    pub(super) priority: Priority,
    /// Whether the request is the read or the write of a read-modify-write.
    pub(super) is_step: bool,
}

impl ClientService {
    /// Describes `request` for admission control. Returns `None` for a read from one local replica, which is exempt: the disk
    /// limits its own queue, and serving the read from memory costs no more than refusing it.
    pub(super) fn load_of(
        &self,
        view: &View,
        (keyspace, right): (&Name, Right),
        request: KeyRequest,
        count: usize,
    ) -> Option<Load> {
        let KeyRequest { level, bytes, deadline, priority, is_step } = request;
        let has_one_dc = view.topology.dcs().len() == 1;
        let cost = cost(count, bytes);
        // Skip the keyspace lookup for a plain read within one datacenter, whose class does not depend on the keyspace.
        match level.filter(|_| right == Right::Read && !is_step) {
            Some(Level::LocalOne) => return None,
            Some(Level::One) if has_one_dc => return None,
            Some(level) if has_one_dc || level.is_local() => {
                let class = RequestClass { level, access: AccessKind::Read, is_remote: false };
                return Some(Load { class, cost, deadline, priority, then: None });
            }
            _ => {}
        }
        let keyspace = view.keyspace(keyspace)?;
        let level: Level = level.unwrap_or_else(|| view.kind(keyspace).level());
        // Admit the read and the write of a serial key separately, because they may have different consistency levels.
        let is_step = is_step && !keyspace.id.is_serial();
        let write =
            if keyspace.id.is_serial() { AccessKind::SerialWrite } else { AccessKind::Write };
        let (access, then, priority): (AccessKind, Option<AccessKind>, Priority) = match right {
            Right::Read => (AccessKind::Read, is_step.then_some(write), priority),
            _ if is_step => (write, None, Priority::Continuation),
            _ => (write, None, priority),
        };
        let own: DcIndex = self.cluster.own_dc();
        let is_remote = needs_other_dcs(view, keyspace, level, own);
        let class = RequestClass { level, access, is_remote };
        Some(Load { class, cost, deadline, priority, then })
    }

    /// The keyspace and the right that give a transaction across keyspaces its class: it is remote if any of them needs another
    /// datacenter, and a write if it writes in any. `None` without `uses`.
    pub(super) fn widest_use<'a>(
        &self,
        view: &View,
        uses: &'a [KeyspaceUse],
    ) -> Option<(&'a Name, Right)> {
        let right = uses.iter().map(|used| used.right).max()?;
        let own = self.cluster.own_dc();
        let is_remote = |used: &&KeyspaceUse| {
            view.keyspace(&used.keyspace)
                .is_some_and(|found| needs_other_dcs(view, found, Level::Quorum, own))
        };
        Some((&uses.iter().find(is_remote).or(uses.first())?.keyspace, right))
    }

    /// `kind`, as a remote read if `level` needs another datacenter.
    pub(super) fn read_at(
        &self,
        kind: ReadKind,
        view: &View,
        keyspace: &Keyspace,
        level: Level,
    ) -> ReadKind {
        let own = self.cluster.own_dc();
        if needs_other_dcs(view, keyspace, level, own) { kind.remote() } else { kind }
    }

    #[cold]
    pub(super) fn count_shed(&self, class: RequestClass, failure: &Failure, at: MonoTime) {
        let (kind, counter) = match class.access {
            AccessKind::Read => (RequestKind::Get(class.level), Counter::ReadsShed),
            AccessKind::Write | AccessKind::SerialWrite => {
                (RequestKind::Put(class.level), Counter::WritesShed)
            }
        };
        let counter: Counter = if class.is_remote { Counter::RemoteRequestsShed } else { counter };
        self.replica.counters().increment(counter);
        self.parts.record_latency(kind, at, Some(failure));
    }
}

/// The bytes of the arguments and values in `operations`.
pub(super) fn bytes_of(operations: &[Operation]) -> usize {
    let bytes = |step: &RedisStep| match step {
        RedisStep::Command(args) => args.iter().map(|arg| arg.len()).sum(),
        RedisStep::Script(script) => script.args.iter().map(|arg| arg.len()).sum(),
        RedisStep::Cache(command) => match &command.action {
            CacheAction::Store(_, value, _) => value.len(),
            _ => 0,
        },
        RedisStep::Restore(value, _) => value.len(),
        RedisStep::Edit(edit) => edit.size(),
        RedisStep::Watch | RedisStep::Dump => 0,
    };
    operations.iter().flat_map(Operation::steps).map(bytes).sum()
}
