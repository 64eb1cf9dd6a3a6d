//! Connection setup: listening, dialling and accepting.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;

use atoll_node::cluster::net::{ConnectFailure, Link, PeerAddress, Protocol, Transport};
use atoll_node::runtime::env::BoxFuture;
use atoll_protocol::identity::Identity;
use tokio::sync::oneshot;

use super::link::SimLink;
use super::pair::{End, EndId, Pair};
use super::{Listener, Net};
use crate::exec::{Owner, ProcessId};

/// One process's access to the network, as a node sees it.
pub struct NodeTransport {
    net: Net,
    owner: Owner,
    identity: Identity,
}

impl Net {
    /// Starts listening for connections to the process `owner`, and returns its transport.
    pub fn listen(&self, owner: Owner, identity: Identity) -> NodeTransport {
        let listener = Listener {
            owner,
            identity: identity.clone(),
            queue: VecDeque::new(),
            waker: None,
            is_closed: false,
        };
        self.shared.state.lock().listeners.insert(owner.process, listener);
        NodeTransport { net: self.clone(), owner, identity }
    }

    /// Connects `owner` to the listener at `to`; never resolves without an answer.
    pub fn dial(
        &self,
        (owner, identity): (Owner, Identity),
        to: ProcessId,
        protocol: Protocol,
    ) -> BoxFuture<'static, Arc<dyn Link>> {
        let (answer, answered) = oneshot::channel();
        let net = self.clone();
        self.shared.exec.notes().note(
            "dial",
            [owner.process.0 as u64, to.0 as u64, 0, 0],
            String::new,
        );
        self.travel((owner.process, to), move || {
            let Some((theirs, ours)) = net.open((owner, identity), to, protocol) else { return };
            let back = net.clone();
            net.travel((to, owner.process), move || {
                back.enqueue(to, theirs);
                // Ignore a failed send: if the dialler has given up, the link is dropped, which closes it.
                let _ = answer.send(ours);
            });
        });
        Box::pin(async move {
            match answered.await {
                Ok(link) => link as Arc<dyn Link>,
                Err(_) => std::future::pending().await,
            }
        })
    }

    /// The number of links that nodes have opened to each other.
    pub fn peer_links_opened(&self) -> u64 {
        self.shared.state.lock().peer_links_opened
    }

    /// Opens a link, and returns the listener's end and the dialler's end.
    fn open(
        &self,
        (owner, identity): (Owner, Identity),
        to: ProcessId,
        protocol: Protocol,
    ) -> Option<(Arc<SimLink>, Arc<SimLink>)> {
        let now = self.shared.exec.now();
        let mut state = self.shared.state.lock();
        let listener = state.listeners.get(&to).filter(|listener| !listener.is_closed)?;
        let (their_owner, their_identity) = (listener.owner, listener.identity.clone());
        if !self.shared.exec.is_alive(owner) || !self.shared.exec.is_alive(their_owner) {
            return None;
        }
        // Do not connect a client to a paused process, because the client would take the handshake as a sign of life.
        if protocol == Protocol::Client && self.shared.exec.is_paused(to) {
            return None;
        }
        let id = state.pairs.insert(Pair::new([End::new(owner, now), End::new(their_owner, now)]));
        state.peer_links_opened += u64::from(protocol != Protocol::Client);
        drop(state);
        self.watch(id);
        let link = |side, identity, other| {
            Arc::new(SimLink::new(
                self.clone(),
                EndId { pair: id, side },
                (identity, other),
                protocol,
            ))
        };
        Some((link(1, identity, owner.process), link(0, their_identity, to)))
    }

    fn enqueue(&self, to: ProcessId, link: Arc<SimLink>) {
        let mut state = self.shared.state.lock();
        let waker = match state.listeners.get_mut(&to) {
            Some(listener) if !listener.is_closed => {
                listener.queue.push_back(link);
                listener.waker.take()
            }
            _ => None,
        };
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Transport for NodeTransport {
    fn connect(&self, to: PeerAddress) -> BoxFuture<'_, Result<Arc<dyn Link>, ConnectFailure>> {
        let Some(process) = Net::process_at(&to.address) else {
            let detail = format!("{} is no address of this world", to.address);
            return Box::pin(async { Err(ConnectFailure { detail }) });
        };
        let link = self.net.dial((self.owner, self.identity.clone()), process, Protocol::Peer);
        Box::pin(async move {
            let link = link.await;
            if *link.identity() == to.identity {
                return Ok(link);
            }
            Err(ConnectFailure {
                detail: format!("{} answered, not {}", link.identity(), to.identity),
            })
        })
    }

    fn accept(&self) -> BoxFuture<'_, Option<Arc<dyn Link>>> {
        Box::pin(std::future::poll_fn(|context| {
            let mut state = self.net.shared.state.lock();
            let Some(listener) = state.listeners.get_mut(&self.owner.process) else {
                return Poll::Ready(None);
            };
            if listener.owner != self.owner || listener.is_closed {
                return Poll::Ready(None);
            }
            match listener.queue.pop_front() {
                Some(link) => Poll::Ready(Some(link)),
                None => {
                    listener.waker = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        }))
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        let mut state = self.net.shared.state.lock();
        let mut woken = None;
        if let Some(listener) = state.listeners.get_mut(&self.owner.process) {
            listener.is_closed = true;
            woken = listener.waker.take();
        }
        let ends: Vec<EndId> = state
            .pairs
            .of(self.owner.process)
            .flat_map(|(id, pair)| {
                pair.sides_of(self.owner).map(move |side| EndId { pair: id, side })
            })
            .collect();
        drop(state);
        if let Some(waker) = woken {
            waker.wake();
        }
        for end in ends {
            self.net.close_end(end, "the endpoint was closed");
        }
        Box::pin(std::future::ready(()))
    }
}
