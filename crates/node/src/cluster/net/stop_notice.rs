//! Notifies clients of a shutdown, so that they switch to other nodes before their connections close.
//!
//! A request in flight when its connection closes has an unknown outcome. A stopping node therefore sends a notice, keeps
//! replying for one more round trip, and only then closes. Clients that support the notice stop sending; requests from the others
//! are rejected.
//!
//! Invariant: every connection gets the notice, including those opened later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use parking_lot::Mutex;

use super::Link;

/// The open client connections, and the shutdown notice once the node is stopping.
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
    /// Registers a client connection and returns its ID.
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

    /// Sends `notice` to all clients. Returns their highest round-trip time.
    pub(super) fn send(&self, notice: Frame) -> Duration {
        let mut state = self.state.lock();
        let links = state.links.values().inspect(|link| send(link, &notice));
        let furthest = links.map(|link| link.rtt()).max();
        state.notice = Some(notice);
        furthest.unwrap_or(Duration::ZERO)
    }
}

fn send(link: &Arc<dyn Link>, notice: &Frame) {
    // A client that misses the notice sees its connection close instead.
    let _ = link.send(notice.clone());
}
