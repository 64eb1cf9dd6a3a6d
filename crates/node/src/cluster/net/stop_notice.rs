//! Tells clients that this node stops, so that they ask others before their connections end.
//!
//! A request that is on its way when a connection ends has an unknown outcome. So a node that stops says so, answers for another round
//! trip, and closes then. Clients that know the notice send nothing more; others ignore it, and are refused.
//!
//! Invariant: every connection gets the notice, those among them that are made afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use parking_lot::Mutex;

use super::Link;

/// Connections of clients, and the notice if there is one.
#[derive(Default)]
pub(super) struct StopNotice {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    notice: Option<Frame>,
    links: BTreeMap<u64, Arc<dyn Link>>,
    next: u64,
}

impl StopNotice {
    /// Notes a client's connection; returns its number.
    pub(super) fn enter(&self, link: &Arc<dyn Link>) -> u64 {
        let mut state = self.state.lock();
        if let Some(notice) = &state.notice {
            send(link, notice);
        }
        state.next += 1;
        let number = state.next;
        state.links.insert(number, Arc::clone(link));
        number
    }

    /// Forgets the connection with this number.
    pub(super) fn leave(&self, number: u64) {
        self.state.lock().links.remove(&number);
    }

    /// Sends `notice` to all clients; returns the round trip to the one that is furthest away.
    pub(super) fn send(&self, notice: Frame) -> Duration {
        let mut state = self.state.lock();
        let links = state.links.values().inspect(|link| send(link, &notice));
        let furthest = links.map(|link| link.rtt()).max();
        state.notice = Some(notice);
        furthest.unwrap_or(Duration::ZERO)
    }
}

fn send(link: &Arc<dyn Link>, notice: &Frame) {
    // A client that is gone, or does not read, learns it from the end of its connection.
    let _ = link.send(notice.clone());
}
