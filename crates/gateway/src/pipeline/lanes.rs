//! Orders the operations of one connection by key.
//!
//! Each key has one request in flight. What arrives meanwhile travels together in the next one, so a pipeline on a hot key is not
//! limited by the round-trip time.
//!
//! Invariant: waiting operations share their client and level, because commands that change these wait for all earlier ones.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::redis::{Operation, Reply};
use atoll_protocol::topology::Right;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::oneshot;

use super::Database;
use super::backend::OPERATION_BYTES;

/// Requests in flight before the size of replies is known.
const WINDOW_FIRST: usize = 64;

/// The most requests in flight: across regions, some thousand a second.
const WINDOW_MAX: usize = 512;

/// The reply bytes in flight, estimated from the size of the last reply.
const WINDOW_BYTES: usize = 16 << 20;

/// Reads in one request: with the largest values, their replies fit a frame.
const READS_MAX: usize = 14;

/// The size of one request.
const REQUEST_BYTES_MAX: usize = PAYLOAD_BYTES_MAX / 2;

/// A reply that may not be there yet.
pub(crate) enum Pending {
    Ready(Reply),
    Queued(oneshot::Receiver<Reply>),
    /// Begins when it is first polled.
    Lazy(BoxFuture<'static, Result<Reply, Reply>>),
}

/// A database number and a key.
type LaneId = (u16, Bytes);

#[derive(Default)]
struct Lane {
    /// For the operations in flight, and then for those that wait.
    senders: VecDeque<oneshot::Sender<Reply>>,
    waiting: VecDeque<Operation>,
}

pub(crate) struct Lanes {
    lanes: BTreeMap<LaneId, Lane>,
    /// The lanes without a request in flight.
    due: VecDeque<(Arc<Database>, LaneId)>,
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
    window: usize,
    /// The memory of the operations that were submitted since it was last taken.
    pub(super) submitted_bytes: usize,
}

type Finished = (Arc<Database>, LaneId, Vec<Reply>);

impl Future for Pending {
    type Output = Reply;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Reply> {
        match &mut *self {
            Self::Ready(reply) => Poll::Ready(std::mem::replace(reply, Reply::Null)),
            Self::Queued(reply) => reply.poll_unpin(cx).map(|reply| {
                reply
                    .unwrap_or_else(|_| Reply::Error("UNKNOWN the command has no reply".to_owned()))
            }),
            Self::Lazy(reply) => {
                reply.poll_unpin(cx).map(|reply| reply.unwrap_or_else(|error| error))
            }
        }
    }
}

impl Pending {
    pub(crate) fn lazy(reply: impl Future<Output = Result<Reply, Reply>> + Send + 'static) -> Self {
        Self::Lazy(Box::pin(reply))
    }

    /// Combines the replies of `parts`.
    pub(crate) fn all(
        parts: Vec<Self>,
        combine: impl FnOnce(Vec<Reply>) -> Result<Reply, Reply> + Send + 'static,
    ) -> Self {
        Self::lazy(async move {
            let mut replies = Vec::with_capacity(parts.len());
            for part in parts {
                replies.push(part.await);
            }
            combine(replies)
        })
    }
}

impl Lanes {
    pub(super) fn new() -> Self {
        Self {
            lanes: BTreeMap::new(),
            due: VecDeque::new(),
            running: FuturesUnordered::new(),
            window: WINDOW_FIRST,
            submitted_bytes: 0,
        }
    }

    /// Runs `operation` after the earlier ones on `key`.
    pub(crate) fn submit(
        &mut self,
        database: &Arc<Database>,
        key: Bytes,
        operation: Operation,
    ) -> Pending {
        let (id, size) = ((database.open.database.number, key), operation.size());
        if size > REQUEST_BYTES_MAX {
            return Pending::Ready(Reply::error(
                "the commands for one key exceed 8 MiB; split them",
            ));
        }
        self.submitted_bytes += OPERATION_BYTES + size;
        let mut waiting = Some(operation);
        if !self.lanes.contains_key(&id) {
            match waiting.take_if(|operation| {
                operation.right() == Right::Read && self.running.len() < self.window
            }) {
                None => self.due.push_back((database.clone(), id.clone())),
                // A read from memory ends at once, and needs no lane.
                Some(read) => match database.read_from_memory(&id.1, &read) {
                    Some(reply) => return Pending::Ready(reply),
                    None => self.running.push(request(database.clone(), id.clone(), vec![read])),
                },
            }
        }
        let (lane, (sender, reply)) = (self.lanes.entry(id).or_default(), oneshot::channel());
        lane.senders.push_back(sender);
        lane.waiting.extend(waiting);
        Pending::Queued(reply)
    }

    /// Sends the requests that the window allows.
    pub(super) fn launch(&mut self) {
        while self.running.len() < self.window
            && let Some((database, id)) = self.due.pop_front()
        {
            let Some(lane) = self.lanes.get_mut(&id) else { continue };
            let (mut bytes, mut reads) = (0, 0);
            let fits = |operation: &&Operation| {
                bytes += operation.size();
                reads += usize::from(operation.right() == Right::Read);
                bytes <= REQUEST_BYTES_MAX && reads <= READS_MAX
            };
            let count =
                lane.waiting.iter().take(Operation::PER_REQUEST_MAX).take_while(fits).count();
            self.running.push(request(database, id, lane.waiting.drain(..count).collect()));
        }
    }

    /// Delivers completed replies. Returns whether there were any.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        let before = self.running.len();
        while !self.running.is_empty()
            && let Poll::Ready(Some((database, id, replies))) = self.running.poll_next_unpin(cx)
        {
            self.window = (WINDOW_BYTES / replies.iter().map(Reply::size).sum::<usize>().max(1))
                .clamp(1, WINDOW_MAX);
            let Some(lane) = self.lanes.get_mut(&id) else { continue };
            for (sender, reply) in
                lane.senders.drain(..lane.senders.len() - lane.waiting.len()).zip(replies)
            {
                drop(sender.send(reply));
            }
            match lane.waiting.is_empty() {
                true => drop(self.lanes.remove(&id)),
                false => self.due.push_back((database, id)),
            }
        }
        self.running.len() < before
    }
}

fn request(
    database: Arc<Database>,
    id: LaneId,
    operations: Vec<Operation>,
) -> BoxFuture<'static, Finished> {
    Box::pin(async move {
        let replies = database.execute(&id.1, operations).await;
        (database, id, replies)
    })
}
