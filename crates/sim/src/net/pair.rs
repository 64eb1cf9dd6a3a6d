//! The two ends of a link: frames in flight, receive queues and idle timers.

use std::collections::VecDeque;
use std::task::Waker;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;

use crate::exec::{Owner, ProcessId};

/// Whether keep-alives of the other end arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hearing {
    Clear,
    Silence,
}

/// The datagram queue capacity: the number of maximum-size datagrams that the real transport buffers.
const DATAGRAMS_MAX: usize = atoll_quic::DATAGRAM_BUFFER_BYTES / atoll_quic::DATAGRAM_BYTES_MAX;

/// Names one end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EndId {
    /// The link's number.
    pub(super) pair: u64,
    /// The side of the pair; 0 is the dialer.
    pub(super) side: usize,
}

impl EndId {
    /// The opposite end of the link.
    pub(super) fn other(self) -> Self {
        Self { side: 1 - self.side, ..self }
    }
}

pub(super) struct Pair {
    ends: [End; 2],
}

/// One end of a link.
pub(super) struct End {
    pub(super) owner: Owner,
    inbox: VecDeque<Frame>,
    datagrams: VecDeque<Bytes>,
    /// Wakes the task that waits for a datagram.
    datagram_waker: Option<Waker>,
    /// The wakers of the tasks that wait for a frame, or for the link to close.
    wakers: Vec<Waker>,
    closed: Option<String>,
    /// The process is dead or has dropped the link, so this end is never polled again.
    is_gone: bool,
    heard: MonoTime,
    /// The number of frames sent from this end that are still in flight.
    pub(super) flying: usize,
    /// Wakes the task that waits for outbox space.
    pub(super) slot_waker: Option<Waker>,
    /// Frames held until a network partition heals.
    held: VecDeque<Frame>,
    /// When the last client request was sent, in nanoseconds, and its delay.
    last_request: Option<(u64, Duration)>,
}

impl End {
    /// The delay of a client request. Requests sent at the same instant share a packet, and so have the same delay.
    pub(super) fn delay_of_request(&mut self, now: u64, drawn: Duration) -> Duration {
        self.last_request.take_if(|(sent, _)| *sent != now);
        self.last_request.get_or_insert((now, drawn)).1
    }

    pub(super) fn new(owner: Owner, now: MonoTime) -> Self {
        Self {
            owner,
            inbox: VecDeque::new(),
            datagrams: VecDeque::new(),
            datagram_waker: None,
            wakers: Vec::new(),
            closed: None,
            is_gone: false,
            heard: now,
            flying: 0,
            last_request: None,
            slot_waker: None,
            held: VecDeque::new(),
        }
    }

    /// Whether this end still sends keep-alives.
    pub(super) fn speaks(&self) -> bool {
        self.closed.is_none() && !self.is_gone
    }
}

impl Pair {
    pub(super) fn new(ends: [End; 2]) -> Self {
        Self { ends }
    }

    pub(super) fn processes(&self) -> [ProcessId; 2] {
        self.ends.each_ref().map(|end| end.owner.process)
    }

    /// Returns the end at `side`, followed by the opposite end.
    pub(super) fn ends_from(&mut self, side: usize) -> (&mut End, &mut End) {
        let [first, second] = &mut self.ends;
        if side == 0 { (first, second) } else { (second, first) }
    }

    /// Both ends are closed or dead.
    pub(super) fn is_silent(&self) -> bool {
        self.ends.iter().all(|end| !end.speaks())
    }

    /// Whether both ends have been dropped.
    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(|end| end.is_gone)
    }

    /// Records that the process at `side` has dropped its link, and discards the frames that it has not read.
    pub(super) fn abandon(&mut self, side: usize) {
        let (here, _) = self.ends_from(side);
        here.is_gone = true;
        here.inbox.clear();
    }

    /// The sides that the process instance `owner` holds open.
    pub(super) fn sides_of(&self, owner: Owner) -> impl Iterator<Item = usize> + '_ {
        let open = move |(_, end): &(usize, &End)| end.owner == owner && end.speaks();
        self.ends.iter().enumerate().filter(open).map(|(side, _)| side)
    }

    /// The process at the other end, if both ends are open.
    pub(super) fn other_of(&self, process: ProcessId) -> Option<ProcessId> {
        let [first, second] = &self.ends;
        if !first.speaks() || !second.speaks() {
            return None;
        }
        match (first.owner.process == process, second.owner.process == process) {
            (true, _) => Some(second.owner.process),
            (_, true) => Some(first.owner.process),
            (false, false) => None,
        }
    }

    /// Clears the ends of a dead process. Returns their wakers for the caller to drop.
    pub(super) fn vanish(&mut self, process: ProcessId) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for end in self.ends.iter_mut().filter(|end| end.owner.process == process) {
            end.is_gone = true;
            end.inbox.clear();
            end.datagrams.clear();
            end.held.clear();
            wakers.append(&mut end.wakers);
            wakers.extend(end.datagram_waker.take());
            wakers.extend(end.slot_waker.take());
        }
        wakers
    }

    /// Delivers `frame` to the end at `side`. Returns the wakers of its readers, and of a sender that waits for outbox space.
    pub(super) fn arrive(&mut self, side: usize, frame: Frame, now: MonoTime) -> Vec<Waker> {
        let (here, there) = self.ends_from(side);
        there.flying = there.flying.saturating_sub(1);
        let mut wakers: Vec<_> = there.slot_waker.take().into_iter().collect();
        if here.speaks() {
            here.heard = now;
            here.inbox.push_back(frame);
            wakers.append(&mut here.wakers);
        }
        wakers
    }

    /// Delivers `datagram` to the end at `side`, dropping the oldest one if its queue is full. Returns the reader's waker.
    pub(super) fn arrive_datagram(
        &mut self,
        side: usize,
        datagram: Bytes,
        now: MonoTime,
    ) -> Option<Waker> {
        let (here, _) = self.ends_from(side);
        if !here.speaks() {
            return None;
        }
        here.heard = now;
        if here.datagrams.len() >= DATAGRAMS_MAX {
            here.datagrams.pop_front();
        }
        here.datagrams.push_back(datagram);
        here.datagram_waker.take()
    }

    /// Returns the next datagram, or `Some(None)` if the side is closed. Otherwise registers `waker` and returns `None`.
    pub(super) fn receive_datagram(&mut self, side: usize, waker: &Waker) -> Option<Option<Bytes>> {
        let (here, _) = self.ends_from(side);
        if let Some(datagram) = here.datagrams.pop_front() {
            return Some(Some(datagram));
        }
        if !here.speaks() {
            return Some(None);
        }
        here.datagram_waker = Some(waker.clone());
        None
    }

    /// Records the loss of a frame sent from `side`.
    pub(super) fn lose(&mut self, side: usize) {
        let (here, _) = self.ends_from(side);
        here.flying = here.flying.saturating_sub(1);
    }

    /// Holds a frame from `side` until the cut heals.
    pub(super) fn hold(&mut self, side: usize, held: Frame) {
        let (here, _) = self.ends_from(side);
        here.held.push_back(held);
    }

    /// Takes the frames that a side buffered during a cut.
    pub(super) fn take_held(&mut self, side: usize) -> VecDeque<Frame> {
        let (here, _) = self.ends_from(side);
        std::mem::take(&mut here.held)
    }

    /// Returns the next frame, or `Some(None)` if the side is closed. Otherwise registers `waker` and returns `None`.
    pub(super) fn receive(&mut self, side: usize, waker: &Waker) -> Option<Option<Frame>> {
        let (here, _) = self.ends_from(side);
        if let Some(frame) = here.inbox.pop_front() {
            return Some(Some(frame));
        }
        if !here.speaks() {
            return Some(None);
        }
        here.wakers.push(waker.clone());
        None
    }

    /// Returns the close reason, or registers `waker` if the side is still open.
    pub(super) fn closed(&mut self, side: usize, waker: Option<&Waker>) -> Option<String> {
        let (here, _) = self.ends_from(side);
        if here.closed.is_none() && !here.is_gone {
            here.wakers.extend(waker.cloned());
            return None;
        }
        Some(here.closed.clone().unwrap_or_else(|| "gone".to_owned()))
    }

    /// Closes a side. Returns the wakers of the tasks that wait; `None` if it was closed already.
    pub(super) fn close(&mut self, side: usize, why: &str) -> Option<Vec<Waker>> {
        let (here, _) = self.ends_from(side);
        if !here.speaks() {
            return None;
        }
        here.closed = Some(why.to_owned());
        here.held.clear();
        here.wakers.extend(here.datagram_waker.take());
        here.wakers.extend(here.slot_waker.take());
        Some(std::mem::take(&mut here.wakers))
    }

    /// Resets the idle timer of `side` if keep-alives arrive, or closes that side after a silence longer than `patience`. Returns
    /// the wakers of the tasks to notify of the close.
    pub(super) fn hear(
        &mut self,
        side: usize,
        hearing: Hearing,
        now: MonoTime,
        patience: Duration,
    ) -> Vec<Waker> {
        let (here, _) = self.ends_from(side);
        if hearing == Hearing::Clear {
            here.heard = now;
        } else if now.since(here.heard) > patience {
            return self.close(side, "timed out").unwrap_or_default();
        }
        Vec::new()
    }
}
