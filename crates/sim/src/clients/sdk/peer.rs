//! The simulated SDK's connection state for one node. It goes through the same phases as in the real SDK.

use std::sync::Arc;

use atoll_node::cluster::net::Link;
use atoll_node::runtime::env::Env;
use atoll_protocol::dispatch::{Condition, redial_backoff};
use atoll_protocol::time::MonoTime;
use atoll_quic::CONNECT_DEADLINE;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::connection::Connection;
use crate::exec::ProcessId;
use crate::net::Dial;

pub(super) struct Peer {
    env: Env,
    dial: Arc<dyn Dial>,
    process: ProcessId,
    state: Mutex<State>,
    dialled: Notify,
}

#[derive(Default)]
struct State {
    /// The most recent connection to the node, which may have closed since.
    connection: Option<Arc<Connection>>,
    is_dialling: bool,
    failures: u32,
    down_until: MonoTime,
}

impl Peer {
    pub(super) fn new(env: Env, dial: Arc<dyn Dial>, process: ProcessId) -> Arc<Self> {
        Arc::new(Self { env, dial, process, state: Mutex::default(), dialled: Notify::new() })
    }

    pub(super) fn condition(&self) -> Condition {
        let state = self.state.lock();
        match &state.connection {
            Some(connection) if connection.is_usable() => connection.condition(),
            _ if self.env.mono() < state.down_until => Condition::Down,
            None if state.failures == 0 && state.is_dialling => Condition::Dialing,
            None if state.failures == 0 => Condition::Idle,
            _ => Condition::Away,
        }
    }

    /// Starts connecting in the background, unless the client is already connected, connecting, or backing off after a failure.
    pub(super) fn connect(self: &Arc<Self>) {
        if !matches!(self.condition(), Condition::Idle | Condition::Away)
            || std::mem::replace(&mut self.state.lock().is_dialling, true)
        {
            return;
        }
        self.env.spawn("sdk-dial", Box::pin(self.clone().run_dial()));
    }

    /// Returns a usable connection to the node, connecting first if necessary.
    pub(super) async fn connection(self: &Arc<Self>) -> Option<Arc<Connection>> {
        self.connect();
        if self.state.lock().is_dialling {
            self.dialled.notified().await;
        }
        self.state.lock().connection.clone().filter(|connection| connection.is_usable())
    }

    /// Dials with retransmission, so that a node that starts meanwhile is reached.
    async fn handshake(&self) -> Option<Arc<dyn Link>> {
        for timeout in self.dial.retransmission_timeouts() {
            let end = self.env.mono().after(*timeout);
            if let Some(link) = self.env.until(end, self.dial.dial(self.process)).await {
                return link;
            }
        }
        self.dial.dial(self.process).await
    }

    async fn run_dial(self: Arc<Self>) {
        let deadline = self.env.mono().after(CONNECT_DEADLINE);
        let link = self.env.until(deadline, self.handshake()).await.flatten();
        let mut state = self.state.lock();
        *state = match link {
            Some(link) => {
                State { connection: Some(Connection::start(&self.env, link)), ..State::default() }
            }
            None => State {
                down_until: self.env.mono().after(redial_backoff(state.failures)),
                failures: state.failures + 1,
                ..State::default()
            },
        };
        self.dialled.notify_waiters();
    }
}
