//! Drives the [`OrderedReads`] of consecutive commands of an ordered pipeline.

use std::sync::Arc;
use std::task::{Context, Poll};

use atoll_protocol::redis::Operation;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::{Found, OrderedReads, Pass};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;

use super::{Answer, Database, Error};

/// The most commands that share their round trips.
const COMMANDS_MAX: usize = 128;

/// The replies of a group should have no more than this: 0.1 s on a link of 10 Mbit/s, which other requests need too.
const GROUP_BYTES: usize = 128 << 10;

/// Smaller groups save too few round trips for reading each value twice.
const COMMANDS_MIN: usize = 4;

/// After a key has changed, this many commands are read alone for each one whose reads were shared. That doubles while it recurs.
const BACKOFF: std::ops::RangeInclusive<usize> = 4..=64;

/// A read with its result.
type Ended = ((usize, Pass), Found<Error>);

pub(super) struct SharedReads {
    database: Arc<Database>,
    commands: Arc<[(Bytes, Operation)]>,
    /// Those of the unanswered commands.
    senders: std::vec::IntoIter<oneshot::Sender<Answer>>,
    machine: OrderedReads<Error>,
    running: FuturesUnordered<BoxFuture<'static, Ended>>,
    comparable_until: MonoTime,
    /// The size of the largest reply so far.
    reply_bytes: usize,
}

/// Limits the groups of a connection whose values are large, or whose keys keep changing and would be read three times.
#[derive(Default)]
pub(super) struct Backoff {
    factor: usize,
    /// How many replies like those of the last group fit one.
    fitting: usize,
    /// The commands that are still to be read alone.
    pub(super) left: usize,
}

impl SharedReads {
    pub(super) fn new(
        database: Arc<Database>,
        commands: Vec<(Bytes, Operation)>,
        senders: Vec<oneshot::Sender<Answer>>,
    ) -> Self {
        let backend = &database.backend;
        let comparable_until =
            backend.host.env().mono().after(backend.service.comparison_time_max());
        let (machine, running) = (OrderedReads::new(commands.len()), FuturesUnordered::new());
        Self {
            database,
            commands: commands.into(),
            senders: senders.into_iter(),
            machine,
            running,
            comparable_until,
            reply_bytes: 0,
        }
    }

    /// Begins the reads that are due. Returns whether there were any.
    pub(super) fn launch(&mut self) -> bool {
        let before = self.running.len();
        while let Some((index, pass)) = self.machine.next_read() {
            let (database, commands, until) =
                (self.database.clone(), self.commands.clone(), self.comparable_until);
            self.running.push(Box::pin(async move {
                let (key, operation) =
                    commands.get(index).expect("the machine has as many commands");
                let found = database.read_in_order(key, operation, pass, until).await;
                ((index, pass), found.unwrap_or_else(Found::Failed))
            }));
        }
        self.running.len() > before
    }

    /// Delivers the replies that are complete. Returns whether a read has ended.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        let before = self.running.len();
        while let Poll::Ready(Some((read, found))) = self.running.poll_next_unpin(cx) {
            self.machine.on_read(read, found);
        }
        while let Some((reply, sender)) =
            self.machine.next_answer().and_then(|reply| Some((reply, self.senders.next()?)))
        {
            match &reply {
                Ok(reply) => self.reply_bytes = self.reply_bytes.max(reply.size()),
                Err(error) => self.database.note_failure(error),
            }
            drop(sender.send(reply));
        }
        self.running.len() < before
    }

    pub(super) fn is_answered(&self) -> bool {
        self.senders.len() == 0
    }
}

impl Backoff {
    /// The most commands of the next group. Without a known size of the replies, two find that out.
    pub(super) fn group_max(&self) -> usize {
        if self.fitting < COMMANDS_MIN { 2 } else { self.fitting.min(COMMANDS_MAX) }
    }

    pub(super) fn note_end(&mut self, reads: &SharedReads) {
        self.fitting = GROUP_BYTES / reads.reply_bytes.max(1);
        if reads.machine.has_fallen_back() || self.fitting < COMMANDS_MIN {
            self.factor = (self.factor * 2).clamp(*BACKOFF.start(), *BACKOFF.end());
            self.left = self.factor * reads.commands.len();
        } else {
            self.factor /= 2;
        }
    }
}
