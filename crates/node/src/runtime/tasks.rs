//! Tasks: the only place that spawns.
//!
//! Every task is named, can be cancelled, and is awaited at shutdown. A panic logs the task's name and stops the process, because
//! a partly failed node must not look healthy.
//!
//! 1. [`Tasks::spawn`] runs a future until its end. Long-lived ones watch [`Tasks::cancelled`], or are dropped there
//!    ([`Tasks::spawn_until_stopped`]).
//! 2. [`Tasks::stop`] cancels the token, then waits until every task has ended.

use std::any::Any;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::task::Poll;

use futures_util::FutureExt;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tokio_util::task::TaskTracker;

use crate::runtime::env::{BoxFuture, Env};

/// Spawner of one node. Cheap to clone; all clones share the same tasks.
#[derive(Clone, Debug)]
pub struct Tasks {
    env: Env,
    tracker: TaskTracker,
    token: CancellationToken,
}

impl Tasks {
    /// A spawner without tasks.
    pub fn new(env: Env) -> Self {
        Self { env, tracker: TaskTracker::new(), token: CancellationToken::new() }
    }

    /// Runs `task` to its end under `name`.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let env = self.env.clone();
        // Use combinators, because an async block would store the future twice, and the futures of requests are large.
        let guarded = AssertUnwindSafe(task).catch_unwind().map(move |result| {
            if let Err(panic) = result {
                exit_after_panic(&env, name, &*panic);
            }
        });
        self.env.spawn(name, Box::pin(self.tracker.track_future(guarded)));
    }

    /// Spawns a long-running `task`, and drops it when the node is asked to stop.
    pub fn spawn_until_stopped(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn_boxed_until_stopped(name, Box::pin(task));
    }

    /// Not generic, so that it is compiled once.
    fn spawn_boxed_until_stopped(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let cancelled = self.cancelled();
        self.spawn(name, async move {
            tokio::select! {
                biased;
                () = cancelled => {}
                () = task => {}
            }
        });
    }

    /// Resolves when the node is asked to stop.
    pub fn cancelled(&self) -> WaitForCancellationFutureOwned {
        self.token.clone().cancelled_owned()
    }

    /// True once the node was asked to stop.
    pub fn is_stopping(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Asks every task to stop, and waits until all have.
    pub async fn stop(&self) {
        self.token.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// Lets the tasks that are ready run first. Unlike tokio's `yield_now`, it does not poll for I/O.
pub(crate) async fn yield_to_ready() {
    let mut has_yielded = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cold]
fn exit_after_panic(env: &Env, name: &str, panic: &(dyn Any + Send)) -> ! {
    env.exit(&format!("task `{name}` panicked: {}", panic_text(panic)))
}

/// The message of a panic, or a placeholder.
fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
