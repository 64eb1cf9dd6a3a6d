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
    local_reads: Gate,
    local_writes: Gate,
    remote_reads: Gate,
    remote_writes: Gate,
    /// The refusals since the last admitted request.
    shed: u32,
}

/// An admitted attempt. It must be returned to [`LinkGates::finish`].
#[derive(Clone, Copy, Debug)]
#[must_use]
#[non_exhaustive]
pub struct Pass {
    ticket: Ticket,
    access: Access,
    level: Level,
    /// The number of requests that the SDK refused since the previous admitted one. This attempt reports it to the node.
    pub shed: Option<NonZeroU32>,
}

impl LinkGates {
    /// Admits an attempt with `bytes` of values. `timeout` is that of the whole request, so that late attempts do not start the
    /// shedding. Scans, feeds and administration need no pass.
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
        let Some((access, level, key, operations)) = describe(request) else { return Ok(None) };
        let (deadline, cost) = (now.after(timeout), admission::cost(operations, bytes));
        let priority = || match access {
            _ if extensions.is_renewal => Priority::Exempt,
            // The write of a read-then-write operation has priority, because its read has already checked the write gate. Serial
            // writes are excluded: their read may have had another level, and so checked another gate.
            Access::Write if extensions.is_step && !matches!(request, Request::Serial(_)) => {
                Priority::Continuation
            }
            _ => Priority::Normal,
        };
        if extensions.is_step && access == Access::Read {
            let write = self.gate(Access::Write, level).admit(now, deadline, cost, key, priority);
            let write: Ticket = write.ok_or_else(|| self.refuse())?;
            self.gate(Access::Write, level).cancel(write);
        }
        let ticket = self.gate(access, level).admit(now, deadline, cost, key, priority);
        let ticket: Ticket = ticket.ok_or_else(|| self.refuse())?;
        let shed = NonZeroU32::new(std::mem::take(&mut self.shed));
        Ok(Some(Pass { ticket, access, level, shed }))
    }

    /// Ends an admitted attempt.
    pub fn finish(&mut self, pass: Pass, outcome: Outcome, now: MonoTime) {
        self.gate(pass.access, pass.level).finish(pass.ticket, outcome, now);
    }

    fn refuse(&mut self) -> Failure {
        self.shed = self.shed.saturating_add(1);
        Failure::Overloaded { what: Limit::ConnectionRequests, retry_after: RETRY_AFTER }
    }

    fn gate(&mut self, access: Access, level: Level) -> &mut Gate {
        match (access, level.is_local() || level == Level::One) {
            (Access::Read, true) => &mut self.local_reads,
            (Access::Write, true) => &mut self.local_writes,
            (Access::Read, false) => &mut self.remote_reads,
            (Access::Write, false) => &mut self.remote_writes,
        }
    }
}

/// The access, level, key and number of operations of a data request.
fn describe(request: &Request) -> Option<(Access, Level, &[u8], usize)> {
    Some(match request {
        Request::Get(get) | Request::Typed(TypedRead::Get(get)) => {
            (Access::Read, get.level, &*get.key, 1)
        }
        Request::Touch(get, _) => (Access::Write, get.level, &*get.key, 1),
        Request::Put(put) => (Access::Write, put.level, &*put.key, 1),
        Request::Serial(change) => (Access::Write, Level::Quorum, &*change.key, 1),
        Request::Contexts(batch) => (Access::Read, batch.level, [].as_slice(), batch.items.len()),
        Request::Puts(batch) => (Access::Write, batch.level, [].as_slice(), batch.items.len()),
        Request::Redis(redis) => {
            let access = if redis.right == Right::Read { Access::Read } else { Access::Write };
            (access, redis.level.unwrap_or(Level::Quorum), &*redis.key, 1)
        }
        _ => return None,
    })
}
