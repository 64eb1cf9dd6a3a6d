//! Drives the [`OrderedReads`] of consecutive commands of an ordered pipeline.

use std::sync::Arc;
use std::task::{Context, Poll};

use atoll_protocol::redis::Operation;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::{Found, OrderedReads, Pass};
use atoll_protocol::types::Reply;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;

use super::Database;

/// The most commands that share their round trips.
pub(super) const COMMANDS_MAX: usize = 128;

/// After a key has changed, this many commands are read alone for each one whose reads were shared. That doubles while it recurs.
const BACKOFF: std::ops::RangeInclusive<usize> = 4..=64;

pub(super) struct SharedReads {
    database: Arc<Database>,
    commands: Arc<[(Bytes, Operation)]>,
    /// Those of the unanswered commands.
    senders: std::vec::IntoIter<oneshot::Sender<Reply>>,
    machine: OrderedReads,
    running: FuturesUnordered<BoxFuture<'static, ((usize, Pass), Found)>>,
    comparable_until: MonoTime,
}

/// Keeps a connection whose keys keep changing from reading each of them three times.
#[derive(Default)]
pub(super) struct Backoff {
    factor: usize,
    /// The commands that are still to be read alone.
    pub(super) left: usize,
}

impl SharedReads {
    pub(super) fn new(
        database: Arc<Database>,
        commands: Vec<(Bytes, Operation)>,
        senders: Vec<oneshot::Sender<Reply>>,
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
                ((index, pass), database.read_in_order(key, operation, pass, until).await)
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
            self.database.note_failure(&reply);
            drop(sender.send(reply));
        }
        self.running.len() < before
    }

    pub(super) fn is_answered(&self) -> bool {
        self.senders.len() == 0
    }
}

impl Backoff {
    pub(super) fn note_end(&mut self, reads: &SharedReads) {
        if reads.machine.has_fallen_back() {
            self.factor = (self.factor * 2).clamp(*BACKOFF.start(), *BACKOFF.end());
            self.left = self.factor * reads.commands.len();
        } else {
            self.factor /= 2;
        }
    }
}
