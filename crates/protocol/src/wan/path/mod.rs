//! The scheduler for everything that a node sends to one remote datacenter.
//!
//! The driver queues frames with [`Path::enqueue`], takes bundles with [`Path::poll`], compresses them, and reports their size with
//! [`Path::on_sent`]. With [`Path::reserve`], it can compress several at the same time.
//!
//! Invariants
//! - Control traffic is counted against the bandwidth limit, but never delayed.
//! - Classes are served in priority order, except that a waiting class gets a ninth of the bytes beside the one above it.
//! - A frame is sent at most once, and a bundle has one [`Scope`].
//! - Every queue is bounded.

mod backlog;
mod connection;
mod flow;

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::bandwidth::Allowance;
use super::{Bundle, Channel, Class, Scope, Traffic, UNMET_DEMAND};
use crate::collections::{VecMap, VecSet};
use crate::frame::Frame;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;
pub use backlog::RequestBacklog;
use connection::{BODY_BYTES_MIN, Connection, InFlight};
use flow::{FlowKey, Queue};

/// While two traffic classes are both waiting, the higher one sends this many bytes for each byte of the lower one.
const PRIORITY_WEIGHT: usize = 8;

/// Client requests may overdraw the bandwidth limit by this much sending time. Background traffic is delayed to make up for it.
const REQUEST_DEBT_MAX: Duration = Duration::from_secs(1);

/// A connection accepts no more writes once its oldest queued write is this old. They are stored as hints instead, which combine
/// repeated writes of a key.
const QUEUE_DELAY_MAX: Duration = Duration::from_secs(2);

/// Bundles are compressed in parallel only if the bandwidth limit is at least this many bytes per second. They count against the
/// limit only once they are sent, so 16 of the largest can exceed this one by 31 ms of traffic. For a lower limit, one core is
/// enough.
const PARALLEL_RATE_MIN: u64 = 64 << 20;

/// The estimated size of the IP, UDP, QUIC and frame headers of a packet.
const PACKET_HEADER_BYTES: usize = 64;
/// The payload of a full packet at an MTU of 1,500 bytes.
const PACKET_PAYLOAD_BYTES: usize = 1_400;

/// The queues to one datacenter. Connections are identified by numbers of the driver's choice.
#[derive(Debug, Default)]
pub struct Path {
    connections: VecMap<u64, Connection>,
    /// The connections that may have queued frames or a timer. Polling skips the idle ones.
    active: VecSet<u64>,
    /// The queued frames and bytes of each class.
    queued: VecMap<Class, (usize, usize)>,
    bucket: Allowance,
    sequence: u64,
    /// Request bytes that may be sent before background traffic has its turn.
    background_waits_for: usize,
    sent_bytes: u64,
    /// When `take_demand` was last called, and `sent_bytes` at that time.
    demand_taken: (MonoTime, u64),
    was_throttled: bool,
}

/// A bundle to compress and send.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outgoing {
    /// Its connection.
    pub connection: u64,
    /// Whose data the bundle contains. Data of different keyspaces is never compressed together.
    pub scope: Scope,
    /// The bundle.
    pub bundle: Bundle,
    class: Class,
    since: MonoTime,
    /// The length of the body before compression.
    plain_bytes: usize,
    /// Whether `Path::reserve` has already counted the bundle as in flight.
    is_reserved: bool,
}

/// A frame was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueFull;

impl Outgoing {
    /// Its entry in a flow control window, with the uncompressed size.
    fn in_flight(&self) -> InFlight {
        let Self { class, since, plain_bytes, .. } = *self;
        InFlight { sequence: self.bundle.sequence, class, since, bytes: plain_bytes, plain_bytes }
    }
}

impl Path {
    /// Adds a connection, or updates its congestion window.
    pub fn set_window(&mut self, connection: u64, congestion_window: usize) {
        self.connections.entry(connection).or_default().congestion_window = congestion_window;
    }

    /// Removes a connection, and discards its frames.
    pub fn close(&mut self, connection: u64) {
        for (key, flow) in self.connections.remove(&connection).unwrap_or_default().flows {
            self.count_removed(key.queue.class(), flow.size());
        }
        debug_assert!(
            !self.connections.is_empty() || self.queued.values().all(|size| *size == (0, 0)),
            "every frame belongs to a connection"
        );
    }

    /// Sets this node's share of the bandwidth limit, in bytes per second.
    pub fn set_rate(&mut self, rate: Option<u64>) {
        self.bucket.set_rate(rate);
    }

    /// Whether `frame` needs no bundle. The driver then sends it directly, and calls [`Self::charge`].
    pub fn may_bypass(
        &self,
        now: MonoTime,
        connection: u64,
        frame: &Frame,
        traffic: Traffic,
    ) -> bool {
        traffic.class == Class::Control
            || FlowKey::of(frame, traffic).queue == Queue::Signal
                && self.bucket.opens_at(REQUEST_DEBT_MAX) <= now
                && self
                    .connections
                    .get(&connection)
                    .is_none_or(|connection| !connection.owes_receipts())
    }

    /// Counts a message of `bytes` that was sent, with an estimate of its packet headers.
    pub fn charge(&mut self, now: MonoTime, connection: u64, bytes: usize) {
        let bytes = (bytes + bytes.div_ceil(PACKET_PAYLOAD_BYTES) * PACKET_HEADER_BYTES) as u64;
        self.sent_bytes += bytes;
        self.bucket.charge(now, bytes);
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.last_sent = now;
        }
    }

    /// Queues a frame.
    ///
    /// # Errors
    /// Its class has reached a bound, or the connection is unknown.
    pub fn enqueue(
        &mut self,
        now: MonoTime,
        connection: u64,
        frame: Frame,
        traffic: Traffic,
    ) -> Result<(), QueueFull> {
        debug_assert_ne!(traffic.class, Class::Control, "control traffic is never queued");
        let key = FlowKey::of(&frame, traffic);
        let class = key.queue.class();
        let is_delayed = class == Class::Replication && self.is_delayed(now, connection, class);
        if (is_delayed || self.exceeds(class, 1)) && !seeded_bug(Mutant::WanQueueUnbounded) {
            return Err(QueueFull);
        }
        let flows = &mut self.connections.get_mut(&connection).ok_or(QueueFull)?.flows;
        let (frames, bytes) = self.queued.entry(class).or_default();
        *frames += 1;
        *bytes += frame.encoded_len();
        let flow = flows.entry(key).or_default();
        if flow.since().is_none() {
            flow.served = self.sequence;
        }
        flow.push(now, frame, traffic.expires);
        self.active.insert(connection);
        Ok(())
    }

    /// Whether new requests that need this connection should be refused.
    pub fn is_overloaded(&self, now: MonoTime, connection: u64) -> bool {
        self.exceeds(Class::Request, 2) || self.is_delayed(now, connection, Class::Request)
    }

    /// The standing queue that a new request would wait in, if there is one.
    pub fn request_backlog(&self, now: MonoTime, connection: u64) -> Option<RequestBacklog> {
        self.connections.get(&connection)?.request_backlog(now)
    }

    /// The next bundle. The driver must pass it to [`Self::on_sent`] or [`Self::reserve`] before it polls again.
    ///
    /// # Errors
    /// Nothing can be sent before the returned time, unless a frame is queued or a bundle arrives.
    pub fn poll(&mut self, now: MonoTime) -> Result<Outgoing, Option<MonoTime>> {
        let mut wake = None::<MonoTime>;
        let mut wake_at = |at| wake = Some(wake.map_or(at, |earlier| earlier.min(at)));
        let mut best = None;
        let mut timer = None;
        self.active.retain(|id| self.connections.get(id).is_some_and(Connection::is_active));
        for (id, connection) in
            self.active.iter().filter_map(|id| Some((id, self.connections.get(id)?)))
        {
            for (key, flow) in
                connection.flows.iter().filter(|(key, _)| connection.has_window(key.queue))
            {
                let (rank, opens) = self.priority(connection, key.queue);
                self.was_throttled |= opens > now;
                let ready = flow.ready_at(key.queue).expect("empty flows are removed").max(opens);
                let candidate = (rank, flow.served, *id, *key);
                if ready > now {
                    wake_at(ready);
                } else if best.is_none_or(|best| candidate < best) {
                    best = Some(candidate);
                }
            }
            match connection.next_timer() {
                Some((due, channel)) if due <= now => timer = Some((*id, channel)),
                Some((due, _)) => wake_at(due),
                None => {}
            }
        }
        debug_assert!(wake.is_none_or(|at| at > now), "the driver does not spin");
        match (best, timer) {
            (Some((_, _, id, key)), _) if timer.is_none_or(|timer| timer == (id, None)) => {
                self.take(now, id, key)
            }
            (_, Some((id, channel))) => self.empty_bundle(now, id, channel),
            _ => None,
        }
        .ok_or(wake)
    }

    /// An empty bundle that shows the peer that this node is alive. It is treated like one from [`Self::poll`].
    pub fn heartbeat(&mut self, now: MonoTime, connection: u64) -> Option<Outgoing> {
        self.empty_bundle(now, connection, None)
    }

    /// Whether the bandwidth limit is high enough to prepare several bundles at the same time.
    pub fn allows_parallel_compression(&self) -> bool {
        self.bucket.rate().is_none_or(|rate| rate >= PARALLEL_RATE_MIN)
    }

    /// Counts a bundle as in flight with its uncompressed size, so that the driver can poll again while it is compressed. The
    /// driver must still send all bundles in order.
    pub fn reserve(&mut self, now: MonoTime, outgoing: &mut Outgoing) {
        outgoing.is_reserved = true;
        let channel = outgoing.bundle.header.channel;
        // Charging zero bytes updates the connection's `last_sent`, which postpones its next heartbeat.
        self.charge(now, outgoing.connection, 0);
        self.count_in_flight(now, outgoing.connection, channel, outgoing.in_flight());
    }

    /// Accounts for a bundle after its compression, and returns its frame.
    pub fn on_sent(&mut self, now: MonoTime, outgoing: Outgoing) -> Frame {
        let plain: InFlight = outgoing.in_flight();
        let Outgoing { connection: id, bundle, is_reserved, .. } = outgoing;
        let channel = bundle.header.channel;
        let frame = bundle.into_frame();
        let bytes = frame.encoded_len();
        self.charge(now, id, bytes);
        if !is_reserved {
            self.count_in_flight(now, id, channel, InFlight { bytes, ..plain });
        } else if let (Some(connection), Some(channel)) = (self.connections.get_mut(&id), channel) {
            connection.resize(channel, plain.sequence, bytes);
        }
        frame
    }

    /// Adds the latest bundle to its flow control window, and to the share of its class.
    fn count_in_flight(
        &mut self,
        now: MonoTime,
        id: u64,
        channel: Option<Channel>,
        bundle: InFlight,
    ) {
        assert_eq!(bundle.sequence, self.sequence, "a bundle is counted before the next poll");
        let InFlight { class, bytes, .. } = bundle;
        self.background_waits_for = match class {
            Class::Control | Class::Request => self.background_waits_for.saturating_sub(bytes),
            Class::Replication | Class::Bulk => bytes * PRIORITY_WEIGHT,
        };
        if let (Some(connection), Some(channel)) = (self.connections.get_mut(&id), channel) {
            self.active.insert(id);
            connection.on_sent(now, channel, bundle);
            match class {
                Class::Replication => {
                    connection.bulk_waits_for = connection.bulk_waits_for.saturating_sub(bytes)
                }
                Class::Bulk => connection.bulk_waits_for = bytes * PRIORITY_WEIGHT,
                Class::Control | Class::Request => {}
            }
        }
        if class == Class::Replication && self.bucket.rate().is_some() {
            // Under a bandwidth limit, bulk data also waits for the replication on other connections, so these bytes bring its
            // turn closer on the connections that have no replication of their own queued.
            for (_, other) in self
                .connections
                .iter_mut()
                .filter(|(_, connection)| connection.queued_since(class).is_none())
            {
                other.bulk_waits_for = other.bulk_waits_for.saturating_sub(bytes / PRIORITY_WEIGHT);
            }
        }
    }

    /// Processes the receipts of a bundle from the peer, and schedules its own receipt.
    pub fn on_received(&mut self, now: MonoTime, connection: u64, bundle: &Bundle) {
        self.active.insert(connection);
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.on_received(now, bundle);
        }
    }

    /// When the oldest frame of `class` was queued that the peer has not received.
    pub fn undelivered_since(&self, connection: u64, class: Class) -> Option<MonoTime> {
        self.connections.get(&connection)?.undelivered_since(class)
    }

    /// When a bulk transfer last made progress. Waiting for the bandwidth limit counts as progress.
    pub fn bulk_progress(&self, now: MonoTime, connection: u64) -> Option<MonoTime> {
        let connection = self.connections.get(&connection)?;
        let is_throttled =
            connection.has_window(Queue::Bulk) && connection.queued_since(Class::Bulk).is_some();
        Some(if is_throttled { now } else { connection.bulk_progress })
    }

    /// When a working connection last had no bulk data to carry in either direction.
    pub fn bulk_idle(&self, connection: u64) -> Option<MonoTime> {
        Some(self.connections.get(&connection)?.bulk_idle)
    }

    /// When anything was last sent on a connection.
    pub fn last_sent(&self, connection: u64) -> Option<MonoTime> {
        Some(self.connections.get(&connection)?.last_sent)
    }

    /// The queued bytes of `class`.
    pub fn queued_bytes(&self, class: Class) -> usize {
        self.queued.get(&class).map_or(0, |(_, bytes)| *bytes)
    }

    /// The bytes sent so far, with estimated packet headers.
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }

    /// The rate since the last call in bytes per second, or [`UNMET_DEMAND`] if the limit has delayed traffic.
    pub fn take_demand(&mut self, now: MonoTime) -> u64 {
        let (since, before) = std::mem::replace(&mut self.demand_taken, (now, self.sent_bytes));
        let millis = u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX).max(1);
        let is_in_debt = self.bucket.opens_at(Duration::ZERO) > now;
        if std::mem::take(&mut self.was_throttled) || is_in_debt {
            return UNMET_DEMAND;
        }
        (self.sent_bytes - before).saturating_mul(1_000) / millis
    }

    /// The priority of a queue (the lowest value is served first), and when the bandwidth limit lets it send.
    fn priority(&self, connection: &Connection, queue: Queue) -> ((u8, u8), MonoTime) {
        let within_background = match queue {
            Queue::Bulk if connection.bulk_waits_for == 0 && !seeded_bug(Mutant::BulkStarves) => 0,
            Queue::Replication => 1,
            Queue::Bulk => 2,
            _ => return ((1, 0), self.bucket.opens_at(REQUEST_DEBT_MAX)),
        };
        match self.background_waits_for {
            0 => ((0, within_background), self.bucket.opens_at(REQUEST_DEBT_MAX)),
            _ => ((2, within_background), self.bucket.opens_at(Duration::ZERO)),
        }
    }

    fn empty_bundle(
        &mut self,
        now: MonoTime,
        id: u64,
        channel: Option<Channel>,
    ) -> Option<Outgoing> {
        self.sequence += 1;
        let bundle = self.connections.get_mut(&id)?.start_bundle(self.sequence, channel);
        Some(Outgoing {
            connection: id,
            scope: Scope::Internal,
            bundle,
            class: Class::Control,
            since: now,
            plain_bytes: 0,
            is_reserved: false,
        })
    }

    fn take(&mut self, now: MonoTime, id: u64, key: FlowKey) -> Option<Outgoing> {
        let mut bundle = self.empty_bundle(now, id, key.queue.channel())?.bundle;
        let connection = self.connections.get_mut(&id)?;
        // Under a bandwidth limit, cap a bundle at the bytes allowed in 50 ms (1/20 s), so that it delays other traffic only
        // briefly.
        let paced = self.bucket.rate().and_then(|rate| usize::try_from(rate / 20).ok());
        let limit =
            connection.body_bytes_max().min(paced.unwrap_or(usize::MAX).max(BODY_BYTES_MIN));
        let flow = connection.flows.get_mut(&key)?;
        let since = flow.since()?;
        let before = flow.size();
        (bundle.body, bundle.header.fragment) = flow.take(now, self.sequence, limit);
        assert!(bundle.body.len() <= limit, "a bundle delays others only briefly");
        let after = flow.size();
        if after.0 == 0 {
            connection.flows.remove(&key);
        }
        let class = key.queue.class();
        self.count_removed(class, (before.0 - after.0, before.1 - after.1));
        let plain_bytes = bundle.body.len();
        Some(Outgoing {
            connection: id,
            scope: key.scope,
            bundle,
            class,
            since,
            plain_bytes,
            is_reserved: false,
        })
    }

    fn count_removed(&mut self, class: Class, removed: (usize, usize)) {
        let (frames, bytes) = self.queued.entry(class).or_default();
        *frames -= removed.0;
        *bytes -= removed.1;
        debug_assert_eq!(*frames == 0, *bytes == 0, "every frame is counted once");
    }

    fn is_delayed(&self, now: MonoTime, connection: u64, class: Class) -> bool {
        let oldest =
            self.connections.get(&connection).and_then(|connection| connection.queued_since(class));
        oldest.is_some_and(|since| now.since(since) > QUEUE_DELAY_MAX)
    }

    /// Whether the queued frames or bytes of `class` have reached 1/`divisor` of their limit.
    fn exceeds(&self, class: Class, divisor: usize) -> bool {
        let (frames_max, mebibytes_max) = match class {
            Class::Control => (32_768, 8),
            Class::Request => (16_384, 48),
            Class::Replication => (4_096, 16),
            Class::Bulk => (4_096, 64),
        };
        let (frames, bytes) = self.queued.get(&class).copied().unwrap_or_default();
        frames >= frames_max / divisor || bytes >= (mebibytes_max << 20) / divisor
    }
}
