//! The queues, flow control and receipts of one connection.
//!
//! The transport gets only a few congestion windows of data per channel. The rest stays here, where it can be overtaken.

use std::collections::VecDeque;
use std::time::Duration;

use super::backlog::{DeliveryMeter, RequestBacklog};
use super::flow::{ACK_DELAY, Flow, FlowKey, Queue};
use crate::collections::VecMap;
use crate::time::MonoTime;
use crate::wan::{BODY_BYTES_MAX, Bundle, Channel, Class};

/// After this time without bulk data in either direction, no bulk message is still on its way: about two round trips.
const BULK_PAUSE: Duration = Duration::from_millis(500);

/// How many congestion windows of data a channel may have unconfirmed: one on the wire, one held up behind a lost packet, and one
/// that lets the window grow.
const WINDOWS_IN_FLIGHT: usize = 3;

/// The lower bound for a bundle's size limit. Bundles of this size still compress well.
pub(super) const BODY_BYTES_MIN: usize = 12 * 1_024;

/// Delivery is acknowledged immediately once this many bytes have arrived.
const RECEIPT_BYTES: usize = 10 * 1_024;

/// The smallest flow control window. It is large enough to trigger three receipts, so a sender never waits for the receipt timer.
const WINDOW_BYTES_MIN: usize = 3 * RECEIPT_BYTES;

/// The largest flow control window, which is the capacity of the transport's outbox for one channel.
const WINDOW_BYTES_MAX: usize = 8 * 1_024 * 1_024;
/// The maximum number of unconfirmed bundles per channel: `WINDOW_BYTES_MAX` at 4 KiB per bundle.
const WINDOW_BUNDLES_MAX: usize = 2_048;

const _: () = assert!(RECEIPT_BYTES < BODY_BYTES_MIN && BODY_BYTES_MIN < WINDOW_BYTES_MIN);

/// How long the delivery receipt for a request waits for the reply, so that both travel in one packet.
const RECEIPT_DELAY: Duration = Duration::from_millis(20);

/// If the peer confirms no delivery for this long, an empty bundle asks it to. This is needed because a `Link` may lose frames.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Connection {
    pub(super) flows: VecMap<FlowKey, Flow>,
    pub(super) congestion_window: usize,
    /// Replication bytes that may be sent before bulk data has its turn.
    pub(super) bulk_waits_for: usize,
    pub(super) last_sent: MonoTime,
    /// When bulk data last moved in either direction, or the peer had some queued.
    pub(super) bulk_progress: MonoTime,
    /// When the connection last worked although no bulk data had moved for [`BULK_PAUSE`].
    pub(super) bulk_idle: MonoTime,
    in_flight: VecMap<Channel, Window>,
    receipts: VecMap<Channel, u64>,
    receipts_due: Option<MonoTime>,
    unconfirmed_bytes: usize,
    /// Measures the delivery rate and delay of `Channel::Request`.
    requests: DeliveryMeter,
}

/// The bundles (batches of frames) sent on a channel whose delivery the peer has not confirmed yet.
#[derive(Debug, Default)]
struct Window {
    bundles: VecDeque<InFlight>,
    bytes: usize,
    /// When a bundle of this channel was last sent or confirmed.
    active: MonoTime,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct InFlight {
    pub(super) sequence: u64,
    pub(super) class: Class,
    /// When its first frame was queued.
    pub(super) since: MonoTime,
    pub(super) bytes: usize,
    /// The length of its body before compression.
    pub(super) plain_bytes: usize,
}

impl Connection {
    fn window(&self) -> usize {
        self.congestion_window
            .saturating_mul(WINDOWS_IN_FLIGHT)
            .clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
    }

    pub(super) fn body_bytes_max(&self) -> usize {
        (self.window() / 16).clamp(BODY_BYTES_MIN, BODY_BYTES_MAX)
    }

    pub(super) fn has_window(&self, queue: Queue) -> bool {
        let window = queue.channel().and_then(|channel| self.in_flight.get(&channel));
        window.is_none_or(|window| {
            window.bytes < self.window() && window.bundles.len() < WINDOW_BUNDLES_MAX
        })
    }

    pub(super) fn flows_of(&self, class: Class) -> impl Iterator<Item = &Flow> {
        self.flows.iter().filter(move |(key, _)| key.queue.class() == class).map(|(_, flow)| flow)
    }

    pub(super) fn queued_since(&self, class: Class) -> Option<MonoTime> {
        self.flows_of(class).filter_map(Flow::since).min()
    }

    pub(super) fn undelivered_since(&self, class: Class) -> Option<MonoTime> {
        let bundles = self.in_flight.values().flat_map(|window| &window.bundles);
        let sent = bundles.filter(|bundle| bundle.class == class).map(|bundle| bundle.since);
        sent.chain(self.queued_since(class)).min()
    }

    pub(super) fn request_backlog(&self, now: MonoTime) -> Option<RequestBacklog> {
        let queued = self.flows.iter().filter(|(key, _)| key.queue == Queue::Request);
        let sent: Option<&InFlight> =
            self.in_flight.get(&Channel::Request).and_then(|window| window.bundles.front());
        let oldest: MonoTime = queued
            .filter_map(|(_, flow)| flow.since())
            .chain(sent.map(|bundle| bundle.since))
            .min()?;
        self.requests.backlog(now, oldest, self.queued_request_bytes())
    }

    fn queued_request_bytes(&self) -> usize {
        let queued = self.flows.iter().filter(|(key, _)| key.queue == Queue::Request);
        queued.map(|(_, flow)| flow.size().1).sum()
    }

    /// Whether it has queued frames or a timer.
    pub(super) fn is_active(&self) -> bool {
        !self.flows.is_empty() || !self.in_flight.is_empty() || self.owes_receipts()
    }

    pub(super) fn owes_receipts(&self) -> bool {
        debug_assert_eq!(
            self.receipts.is_empty(),
            self.receipts_due.is_none(),
            "every receipt has a timer"
        );
        self.receipts_due.is_some()
    }

    /// When the next empty bundle must be sent to carry or request a delivery receipt. For a request, also returns the channel.
    pub(super) fn next_timer(&self) -> Option<(MonoTime, Option<Channel>)> {
        let overdue = self
            .in_flight
            .iter()
            .map(|(channel, window)| (window.active.after(RECEIPT_TIMEOUT), Some(*channel)));
        overdue.chain(self.receipts_due.map(|due| (due, None))).min()
    }

    /// An empty bundle that carries the delivery receipts not yet sent to the peer.
    pub(super) fn start_bundle(&mut self, sequence: u64, channel: Option<Channel>) -> Bundle {
        let mut bundle = Bundle { sequence, ..Bundle::default() };
        bundle.header.channel = channel;
        bundle.header.receipts = Channel::ALL.map(|channel| self.receipts.remove(&channel));
        bundle.header.has_bulk = self.queued_since(Class::Bulk).is_some();
        self.receipts_due = None;
        self.unconfirmed_bytes = 0;
        bundle
    }

    pub(super) fn on_sent(&mut self, now: MonoTime, channel: Channel, bundle: InFlight) {
        let window = self.in_flight.entry(channel).or_default();
        assert!(
            window.bundles.back().is_none_or(|last| last.sequence < bundle.sequence),
            "a channel is ordered"
        );
        if channel == Channel::Request {
            self.requests.on_sent(bundle.plain_bytes);
        }
        window.bundles.push_back(bundle);
        window.bytes += bundle.bytes;
        window.active = now;
    }

    /// Corrects the size of a bundle that was counted before its compression.
    pub(super) fn resize(&mut self, channel: Channel, sequence: u64, bytes: usize) {
        if let Some(window) = self.in_flight.get_mut(&channel)
            && let Some(bundle) =
                window.bundles.iter_mut().rfind(|bundle| bundle.sequence == sequence)
        {
            window.bytes = window.bytes - bundle.bytes + bytes;
            bundle.bytes = bytes;
        }
    }

    pub(super) fn on_received(&mut self, now: MonoTime, bundle: &Bundle) {
        for (channel, receipt) in Channel::ALL.into_iter().zip(bundle.header.receipts) {
            if let Some(sequence) = receipt {
                self.on_receipt(now, channel, sequence);
            }
        }
        if bundle.header.has_bulk {
            self.bulk_progress = now;
        } else if now.since(self.bulk_progress) >= BULK_PAUSE
            && self.undelivered_since(Class::Bulk).is_none()
        {
            self.bulk_idle = now;
        }
        let Some(channel) = bundle.header.channel else { return };
        let highest = self.receipts.entry(channel).or_default();
        *highest = bundle.sequence.max(*highest);
        self.unconfirmed_bytes += bundle.body.len();
        let due = now.after(match channel {
            _ if self.unconfirmed_bytes >= RECEIPT_BYTES => Duration::ZERO,
            Channel::Background => ACK_DELAY + RECEIPT_DELAY,
            Channel::Request | Channel::LargeRequest => RECEIPT_DELAY,
        });
        self.receipts_due = Some(self.receipts_due.map_or(due, |earlier| earlier.min(due)));
    }

    fn on_receipt(&mut self, now: MonoTime, channel: Channel, sequence: u64) {
        let queued = self.queued_request_bytes();
        let Some(window) = self.in_flight.get_mut(&channel) else { return };
        let count = window.bundles.partition_point(|bundle| bundle.sequence <= sequence);
        let mut has_bulk = false;
        for bundle in window.bundles.drain(..count) {
            window.bytes -= bundle.bytes;
            window.active = now;
            if channel == Channel::Request {
                self.requests.on_receipt(now, bundle.since, bundle.plain_bytes, queued);
            }
            has_bulk |= bundle.class == Class::Bulk;
        }
        if window.bundles.is_empty() {
            assert_eq!(window.bytes, 0, "every bundle is counted once");
            self.in_flight.remove(&channel);
        }
        if has_bulk || self.undelivered_since(Class::Bulk).is_some() {
            self.bulk_progress = now;
        }
    }
}
