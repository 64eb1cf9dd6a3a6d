//! Admission in the SDK. Only the client sees the queues on its own link, and in the buffers in front of a node that lacks CPU time.
//!
//! Every reply counts as served, even a refusal. So a node that can refuse the excess does, and these gates stay open.

use std::num::NonZeroU32;
use std::time::Duration;

use super::Access;
use crate::admission::{self, Gate, Outcome, Priority, Ticket};
use crate::limits::Limit;
use crate::quorum::Level;
use crate::time::MonoTime;
use crate::topology::Right;
use crate::wire::{Extensions, Failure, Request, TypedRead};

/// The retry delay after a refusal by the SDK. It equals the delay that an overloaded node asks for.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The admission gates of one connection. Each sheds one class of requests during an overload.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct LinkGates {
    /// Each gate is created on first use. Most clients need only a few.
    gates: Vec<((Access, Path), Gate)>,
    /// The number of requests that the SDK has refused since it last admitted one.
    shed: u32,
}

/// What a request waits for. Each path has its own latency and queue, and therefore its own admission control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Path {
    /// Replicas in the node's datacenter.
    Local,
    /// The replicas of a level that may need other datacenters.
    Remote(Level),
    /// The rounds of a serial write at this level.
    Serial(Level),
    /// The keyspace's default level, which the node chooses.
    KeyspaceDefault,
}

impl Path {
    fn of(level: Level) -> Self {
        if level.is_local() || level == Level::One { Self::Local } else { Self::Remote(level) }
    }
}

/// An admitted attempt. It must be returned to [`LinkGates::finish`].
#[derive(Clone, Copy, Debug)]
#[must_use]
#[non_exhaustive]
pub struct Pass {
    ticket: Ticket,
    access: Access,
    path: Path,
    /// The number of requests that the SDK refused since the previous admitted one. This attempt reports it to the node.
    pub shed: Option<NonZeroU32>,
}

impl LinkGates {
    /// Admits an attempt with `bytes` of values. `timeout` is that of the whole request, so that attempts with little time left
    /// do not trigger shedding. Returns `None` for scans, feeds and administrative requests, which are not limited.
    ///
    /// # Errors
    /// [`Failure::Overloaded`]: the attempt must not be sent.
    #[expect(clippy::too_many_arguments, reason = "the three parts of a request, and its times")]
    pub fn admit(
        &mut self,
        request: &Request,
        extensions: &Extensions,
        bytes: usize,
        now: MonoTime,
        timeout: Duration,
    ) -> Result<Option<Pass>, Failure> {
        let Some((access, path, key, operations)) = describe(request) else { return Ok(None) };
        let (deadline, cost) = (now.after(timeout), admission::cost(operations, bytes));
        let priority = || match access {
            _ if extensions.is_renewal => Priority::Exempt,
            // The write of a read-then-write operation has priority, because its read has already checked the write gate. Serial
            // writes are excluded: they have their own gates, which their read has not checked.
            Access::Write if extensions.is_step && !matches!(request, Request::Serial(_)) => {
                Priority::Continuation
            }
            _ => Priority::Normal,
        };
        if extensions.is_step && access == Access::Read {
            let write = self.gate(Access::Write, path).admit(now, deadline, cost, key, priority);
            let write: Ticket = write.ok_or_else(|| self.refuse())?;
            self.gate(Access::Write, path).cancel(write);
        }
        let ticket = self.gate(access, path).admit(now, deadline, cost, key, priority);
        let ticket: Ticket = ticket.ok_or_else(|| self.refuse())?;
        let shed = NonZeroU32::new(std::mem::take(&mut self.shed));
        Ok(Some(Pass { ticket, access, path, shed }))
    }

    /// Ends an admitted attempt.
    pub fn finish(&mut self, pass: Pass, outcome: Outcome, now: MonoTime) {
        self.gate(pass.access, pass.path).finish(pass.ticket, outcome, now);
    }

    fn refuse(&mut self) -> Failure {
        self.shed = self.shed.saturating_add(1);
        Failure::Overloaded { what: Limit::ConnectionRequests, retry_after: RETRY_AFTER }
    }

    fn gate(&mut self, access: Access, path: Path) -> &mut Gate {
        let found: Option<usize> = self.gates.iter().position(|(gate, _)| *gate == (access, path));
        let index = found.unwrap_or_else(|| {
            self.gates.push(((access, path), Gate::default()));
            self.gates.len() - 1
        });
        &mut self.gates.get_mut(index).expect("the gate was found or added").1
    }
}

/// The access, path, key and number of operations of a data request.
fn describe(request: &Request) -> Option<(Access, Path, &[u8], usize)> {
    Some(match request {
        Request::Get(get) | Request::Typed(TypedRead::Get(get)) => {
            (Access::Read, Path::of(get.level), &*get.key, 1)
        }
        Request::Touch(get, _) => (Access::Write, Path::of(get.level), &*get.key, 1),
        Request::Put(put) => (Access::Write, Path::of(put.level), &*put.key, 1),
        Request::Serial(change) => (Access::Write, Path::Serial(change.level), &*change.key, 1),
        Request::Contexts(batch) => {
            (Access::Read, Path::of(batch.level), [].as_slice(), batch.items.len())
        }
        Request::Puts(batch) => {
            (Access::Write, Path::of(batch.level), [].as_slice(), batch.items.len())
        }
        Request::Redis(redis) => {
            let access = if redis.right == Right::Read { Access::Read } else { Access::Write };
            (access, redis.level.map_or(Path::KeyspaceDefault, Path::of), &*redis.key, 1)
        }
        _ => return None,
    })
}
