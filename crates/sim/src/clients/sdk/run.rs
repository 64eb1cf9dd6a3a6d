//! The retries and hedges of one request, as in `crates/client/src/dispatch/run`.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::dispatch::{AttemptError, Dispatch};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Failure, Reply, Request};
use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, select};

use super::connection::Connection;
use super::{ATTEMPT_TIMEOUT, ATTEMPTS_MAX, DEADLINE, Sdk, View};

pub(super) struct Run<'a> {
    view: View<'a>,
    request: &'a Request,
    payload: Bytes,
    deadline: MonoTime,
    dispatch: Dispatch,
}

enum Unanswered {
    NoReply(AttemptError<'static>),
    Failed(Failure),
    Impaired(Failure),
}

type Attempted = Result<(Reply, Bytes), Unanswered>;

impl<'a> Run<'a> {
    pub(super) fn new(view: View<'a>, request: &'a Request, payload: Bytes) -> Self {
        view.sdk.budget.earn();
        let deadline: MonoTime = view.sdk.env.mono().after(DEADLINE);
        let dispatch = Dispatch::new(view.access, DEADLINE, ATTEMPT_TIMEOUT, ATTEMPTS_MAX);
        Self { view, request, payload, deadline, dispatch }
    }

    /// Makes the remaining attempts. `None` if the last one got no reply.
    pub(super) async fn attempts(&mut self) -> Option<(Reply, Bytes)> {
        let Sdk { env, budget, .. } = self.view.sdk;
        let mut last = Failure::Unavailable { level: Level::One, dc: None, needed: 1, alive: 0 };
        while !self.left().is_zero() {
            let Some(node) = self.dispatch.choose(&self.view, env.random_u64()) else {
                let Some(pause) = self.dispatch.next_pass(None) else { break };
                env.sleep(pause).await;
                continue;
            };
            let Some(connection) = self.connect(node).await else { continue };
            let unanswered: Unanswered = match self.attempt(&connection).await {
                Ok(answer) => return Some(answer),
                Err(unanswered) => unanswered,
            };
            let error: AttemptError<'_> = match &unanswered {
                Unanswered::NoReply(error) => *error,
                Unanswered::Failed(failure) => AttemptError::Failed(failure),
                Unanswered::Impaired(failure) => AttemptError::Impaired(failure),
            };
            let is_retried = self.dispatch.should_retry(&self.view, budget, error, self.left());
            match unanswered {
                Unanswered::NoReply(_) if is_retried => {}
                Unanswered::NoReply(_) => return None,
                Unanswered::Failed(failure) | Unanswered::Impaired(failure) => last = failure,
            }
            if !is_retried {
                break;
            }
        }
        Some((Reply::Failed(last), Bytes::new()))
    }

    /// Returns a connection to `node`. If necessary, it first connects and probes the node.
    async fn connect(&mut self, node: NodeIndex) -> Option<Arc<Connection>> {
        let Sdk { env, peers, .. } = self.view.sdk;
        let dialled: MonoTime = self.deadline.min(env.mono().after(ATTEMPT_TIMEOUT));
        let connection = env.until(dialled, peers.get(&node)?.connection()).await??;
        let health = *connection.health.lock();
        if let Some(timeout) =
            self.dispatch.probe_timeout(&self.view, &health, env.mono(), self.left())
        {
            let probed = connection.call(&Request::Features, Bytes::new(), timeout).await;
            if !probed
                .is_ok_and(|(reply, _)| !reply.extensions.is_impaired && connection.is_usable())
            {
                self.dispatch.on_probe_failed();
                return None;
            }
        }
        Some(connection)
    }

    /// Makes one attempt, with a hedge if it becomes overdue.
    async fn attempt(&mut self, connection: &Connection) -> Attempted {
        let Sdk { env, budget, .. } = self.view.sdk;
        let left: Duration = self.left();
        let wait: Duration = self.dispatch.begin_attempt(budget, left);
        let mut first = pin!(send(connection, self.request, self.payload.clone(), left));
        if wait == left {
            return first.await;
        }
        if let Some(result) = env.until(env.mono().after(wait), &mut first).await {
            return result;
        }
        let silence = connection.health.lock().on_overdue(env.mono(), wait);
        let Some(hedge) = self.dispatch.begin_hedge(&self.view, budget, silence) else {
            return first.await;
        };
        let first = pin!(async { first.await.inspect(|_| hedge.on_needless(budget)) });
        let result: Attempted = match select(first, self.hedge()).await {
            Either::Left((Ok(answer), _)) => Ok(answer),
            Either::Left((Err(unanswered), second)) => second.await.ok_or(unanswered),
            Either::Right((Some(answer), _)) => {
                connection.health.lock().on_timeout(env.mono());
                Ok(answer)
            }
            Either::Right((None, first)) => first.await,
        };
        self.dispatch.end_hedge(&hedge);
        result
    }

    /// Runs the remaining attempts as a hedge for an overdue one. Returns their reply only if it is a success.
    fn hedge(&mut self) -> BoxFuture<'_, Option<(Reply, Bytes)>> {
        Box::pin(async move {
            self.attempts().await.filter(|(reply, _)| !matches!(reply, Reply::Failed(_)))
        })
    }

    fn left(&self) -> Duration {
        self.deadline.since(self.view.sdk.env.mono())
    }
}

async fn send(
    connection: &Connection,
    request: &Request,
    payload: Bytes,
    timeout: Duration,
) -> Attempted {
    let (reply, value) =
        connection.call(request, payload, timeout).await.map_err(Unanswered::NoReply)?;
    match (reply.message, reply.extensions.is_impaired) {
        (Reply::Failed(failure), true) => Err(Unanswered::Impaired(failure)),
        (Reply::Failed(failure), false) => {
            connection.health.lock().on_result(Some(&failure));
            Err(Unanswered::Failed(failure))
        }
        (reply, true) => Ok((reply, value)),
        (reply, false) => {
            connection.health.lock().on_result(None);
            Ok((reply, value))
        }
    }
}
