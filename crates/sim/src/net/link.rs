//! One end of a link, as the node sees it.

use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use atoll_node::cluster::net::{Link, LinkClose, OutboxCapacity, Protocol, SendFailure, takes};
use atoll_node::runtime::env::BoxFuture;
use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_protocol::wan::{BUNDLE_KIND, Bundle, Channel};
use atoll_protocol::wire::{self, Kind, PeerRequest};
use atoll_quic::PathStatistics;
use bytes::Bytes;

use super::Net;
use super::conditions::Delivery;
use super::pair::{End, EndId, Pair};
use crate::exec::ProcessId;

pub(super) struct SimLink {
    net: Net,
    end: EndId,
    /// The identity at the other end.
    identity: Identity,
    other: ProcessId,
    protocol: Protocol,
    /// Readers take turns, so that a frame does not wake all readers of a large node.
    reading: tokio::sync::Mutex<()>,
}

impl SimLink {
    pub(super) fn new(
        net: Net,
        end: EndId,
        (identity, other): (Identity, ProcessId),
        protocol: Protocol,
    ) -> Self {
        Self { net, end, identity, other, protocol, reading: tokio::sync::Mutex::default() }
    }
}

impl Net {
    /// Transmits a frame from `end`.
    pub(super) fn transmit(&self, end: EndId, frame: Frame) {
        let now = self.shared.exec.now().as_nanos();
        let mut state = self.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(end.pair) else { return };
        let (here, there) = pair.ends_from(end.side);
        let (from, to) = (here.owner.process, there.owner.process);
        let bytes = frame.encoded_len();
        let delivery = self.shared.conditions.lock().delivery(from, to, bytes, now);
        match delivery {
            Delivery::Cut => pair.hold(end.side, frame),
            Delivery::Lost => pair.lose(end.side),
            Delivery::Arrives(delays) => {
                let copies =
                    if delays.len() > 1 && may_arrive_twice(&frame) { delays.len() } else { 1 };
                for (copy, mut delay) in delays.into_iter().take(copies).enumerate() {
                    if copy > 0 {
                        here_flies(pair, end.side);
                    } else if frame.kind == Kind::Request.as_byte() {
                        delay = pair.ends_from(end.side).0.delay_of_request(now, delay);
                    }
                    let (net, frame) = (self.clone(), frame.clone());
                    self.shared.exec.after(delay, None, move || {
                        net.deliver(end.other(), frame);
                    });
                }
            }
        }
    }

    /// Sends a datagram from one end. Datagrams are unordered and are not buffered during a cut.
    fn transmit_datagram(&self, end: EndId, datagram: Bytes) {
        let mut state = self.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(end.pair) else { return };
        let (here, there) = pair.ends_from(end.side);
        let direction = (here.owner.process, there.owner.process);
        drop(state);
        let net = self.clone();
        let bytes = datagram.len();
        let arrive = move || net.deliver_datagram(end.other(), datagram.clone());
        self.carry(direction, bytes, Arc::new(arrive));
    }

    fn deliver_datagram(&self, end: EndId, datagram: Bytes) {
        let now = self.shared.exec.now();
        let numbers = [end.pair, end.side as u64, 0, datagram.len() as u64];
        let mut state = self.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(end.pair) else { return };
        let (here, there) = pair.ends_from(end.side);
        let direction = (there.owner.process.0, here.owner.process.0);
        self.shared
            .exec
            .notes()
            .note("datagram", numbers, || format!("{} → {}", direction.0, direction.1));
        let waker = pair.arrive_datagram(end.side, datagram, now);
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Closes one end, and notifies the other if it is reachable.
    pub(super) fn close_end(&self, end: EndId, why: &str) {
        let mut state = self.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(end.pair) else { return };
        let Some(wakers) = pair.close(end.side, why) else { return };
        let (here, there) = pair.ends_from(end.side);
        let direction = (here.owner.process, there.owner.process);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        let (net, why) = (self.clone(), format!("closed by the peer: {why}"));
        self.travel(direction, move || net.close_end(end.other(), &why));
    }

    fn deliver(&self, end: EndId, frame: Frame) {
        let now = self.shared.exec.now();
        let numbers =
            [end.pair, end.side as u64, u64::from(frame.kind), frame.encoded_len() as u64];
        let mut state = self.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(end.pair) else { return };
        let (here, there) = pair.ends_from(end.side);
        let direction = (there.owner.process.0, here.owner.process.0);
        self.shared.exec.notes().note("deliver", numbers, || {
            format!("{} → {}: {}", direction.0, direction.1, describe(&frame))
        });
        let wakers = pair.arrive(end.side, frame, now);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

fn here_flies(pair: &mut Pair, side: usize) {
    pair.ends_from(side).0.flying += 1;
}

/// Describes a frame as text.
pub(crate) fn describe(frame: &Frame) -> String {
    let message = match Kind::from_byte(frame.kind) {
        Some(Kind::Request) => wire::from_frame::<wire::Request>(frame).map(|m| format!("{m:?}")),
        Some(Kind::Reply) => wire::from_frame::<wire::Reply>(frame).map(|m| format!("{m:?}")),
        Some(Kind::PeerRequest) => wire::from_frame::<PeerRequest>(frame).map(|m| format!("{m:?}")),
        Some(Kind::PeerReply) => {
            wire::from_frame::<wire::PeerReply>(frame).map(|m| format!("{m:?}"))
        }
        Some(Kind::PeerNotice) => {
            wire::from_frame::<wire::PeerNotice>(frame).map(|m| format!("{m:?}"))
        }
        None => Ok(format!("kind {}", frame.kind)),
    };
    let text = message.unwrap_or_else(|error| error.to_string());
    let short: String = text.chars().take(200).collect();
    format!("#{} {short}", frame.request)
}

/// Whether the network may duplicate `frame`. QUIC streams never do, but relays and repairs repeat notices, replies and reads, so
/// nodes must tolerate that. A forwarded put or serial change is never duplicated, because it would be a second write.
fn may_arrive_twice(frame: &Frame) -> bool {
    match Kind::from_byte(frame.kind) {
        Some(Kind::PeerNotice | Kind::PeerReply) => true,
        Some(Kind::PeerRequest) => !matches!(
            wire::from_frame::<PeerRequest>(frame),
            Ok(PeerRequest::Forward { .. } | PeerRequest::Propose { .. })
        ),
        None if frame.kind == BUNDLE_KIND => Bundle::from_frame(frame.clone())
            .is_ok_and(|bundle| bundle.header.channel == Some(Channel::Background)),
        Some(Kind::Request | Kind::Reply) | None => false,
    }
}

impl SimLink {
    fn send_frame(&self, channel: Option<Channel>, frame: Frame) -> Result<(), SendFailure> {
        let slots = self.net.shared.outbox_frames;
        self.speak(|here| {
            let room = OutboxCapacity { free: slots.saturating_sub(here.flying), slots };
            if room.free == 0 || (self.protocol == Protocol::Peer && !takes(room, &frame)) {
                return Err(SendFailure::Full);
            }
            here.flying += 1;
            Ok(())
        })?;
        match self.protocol {
            Protocol::Peer => self.net.queue_frame(self.end, channel, frame),
            Protocol::Client => self.net.transmit(self.end, frame),
        }
        Ok(())
    }

    /// Calls `act` on this end if it is still open.
    fn speak(
        &self,
        act: impl FnOnce(&mut End) -> Result<(), SendFailure>,
    ) -> Result<(), SendFailure> {
        let mut state = self.net.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(self.end.pair) else {
            return Err(SendFailure::Closed);
        };
        let (here, _) = pair.ends_from(self.end.side);
        if !here.speaks() || !self.net.shared.exec.is_alive(here.owner) {
            return Err(SendFailure::Closed);
        }
        act(here)
    }

    /// Waits until `take` yields a result. `take` must register the waker when nothing is ready.
    fn receive<T: 'static>(
        &self,
        take: fn(&mut Pair, usize, &Waker) -> Option<Option<T>>,
    ) -> BoxFuture<'_, Option<T>> {
        Box::pin(std::future::poll_fn(move |context| {
            let mut state = self.net.shared.state.lock();
            let Some(pair) = state.pairs.get_mut(self.end.pair) else {
                return Poll::Ready(None);
            };
            match take(pair, self.end.side, context.waker()) {
                Some(taken) => Poll::Ready(taken),
                None => Poll::Pending,
            }
        }))
    }
}

impl Link for SimLink {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn protocol(&self) -> Protocol {
        self.protocol
    }

    fn remote(&self) -> String {
        Net::address(self.other)
    }

    fn send(&self, frame: Frame) -> Result<(), SendFailure> {
        self.send_frame(None, frame)
    }

    fn send_on(&self, channel: Channel, frame: Frame) -> Result<(), SendFailure> {
        self.send_frame(Some(channel), frame)
    }

    fn congestion_window(&self) -> usize {
        self.net.congestion_window(self.rtt())
    }

    fn room(&self) -> OutboxCapacity {
        let slots = self.net.shared.outbox_frames;
        let mut state = self.net.shared.state.lock();
        let pair = state.pairs.get_mut(self.end.pair);
        let flying = pair.map_or(0, |pair| pair.ends_from(self.end.side).0.flying);
        OutboxCapacity { free: slots.saturating_sub(flying), slots }
    }

    fn wait_for_slots(&self, frames: usize) -> BoxFuture<'_, ()> {
        let slots = self.net.shared.outbox_frames;
        Box::pin(std::future::poll_fn(move |context| {
            let mut state = self.net.shared.state.lock();
            let Some(pair) = state.pairs.get_mut(self.end.pair) else { return Poll::Ready(()) };
            let (here, _) = pair.ends_from(self.end.side);
            if !here.speaks() || here.flying + frames.min(slots) <= slots {
                return Poll::Ready(());
            }
            here.slot_waker = Some(context.waker().clone());
            Poll::Pending
        }))
    }

    fn recv(&self) -> BoxFuture<'_, Option<Frame>> {
        Box::pin(async move {
            let _turn = self.reading.lock().await;
            self.receive(Pair::receive).await
        })
    }

    fn send_datagram(&self, datagram: Bytes) -> Result<(), SendFailure> {
        self.speak(|_| Ok(()))?;
        self.net.transmit_datagram(self.end, datagram);
        Ok(())
    }

    fn recv_datagram(&self) -> BoxFuture<'_, Option<Bytes>> {
        self.receive(Pair::receive_datagram)
    }

    fn path(&self) -> PathStatistics {
        PathStatistics::default()
    }

    fn rtt(&self) -> Duration {
        let mut state = self.net.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(self.end.pair) else { return Duration::ZERO };
        let (here, there) = pair.ends_from(self.end.side);
        let (here, there) = (here.owner.process, there.owner.process);
        drop(state);
        self.net.shared.conditions.lock().rtt(here, there)
    }

    fn is_closed(&self) -> bool {
        let mut state = self.net.shared.state.lock();
        let pair = state.pairs.get_mut(self.end.pair);
        pair.is_none_or(|pair| pair.closed(self.end.side, None).is_some())
    }

    fn close(&self, reason: LinkClose) {
        let why = match reason {
            LinkClose::Shutdown => "the node is shutting down".to_owned(),
            LinkClose::Replaced => "a newer connection took its place".to_owned(),
            LinkClose::Protocol(text) | LinkClose::Denied(text) => text,
        };
        self.net.close_end(self.end, &why);
    }

    fn closed(&self) -> BoxFuture<'_, String> {
        Box::pin(std::future::poll_fn(|context| {
            let mut state = self.net.shared.state.lock();
            let Some(pair) = state.pairs.get_mut(self.end.pair) else {
                return Poll::Ready("over".to_owned());
            };
            match pair.closed(self.end.side, Some(context.waker())) {
                Some(why) => Poll::Ready(why),
                None => Poll::Pending,
            }
        }))
    }
}

impl Drop for SimLink {
    fn drop(&mut self) {
        self.net.close_end(self.end, "dropped");
        let mut state = self.net.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(self.end.pair) else { return };
        pair.abandon(self.end.side);
        let over = if pair.is_over() { state.pairs.remove(self.end.pair) } else { None };
        drop(state);
        drop(over);
    }
}
