//! The link between two datacenters: one rate and one finite queue per direction, shared by all nodes.
//!
//! Packets of the QUIC tier are dropped when the queue is full. The message tier assumes ideal congestion control instead: the
//! streams take turns packet by packet, and what exceeds the queue waits at its sender.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::Channel;

use super::Net;
use super::pair::EndId;
use crate::exec::ProcessId;

/// The capacity of a link's queue, as the longest time that a packet may wait in it.
pub(crate) const QUEUE: Duration = Duration::from_millis(100);

/// The payload of a full packet at an MTU of 1,500 bytes.
const PACKET_BYTES: usize = 1_400;
/// The IP, UDP and QUIC headers of a packet.
const HEADER_BYTES: usize = 60;

/// A sending and a receiving datacenter.
type Direction = (usize, usize);

#[derive(Default)]
pub(super) struct SharedLinks {
    /// Bytes per second; `None` is unlimited.
    rate: Option<u64>,
    /// Processes with a lower number are nodes, and use the shared links. Client traffic bypasses them.
    nodes: usize,
    links: BTreeMap<Direction, SharedLink>,
}

#[derive(Default)]
struct SharedLink {
    /// The streams with unsent frames, in round-robin order. The first one is currently sending a packet.
    streams: VecDeque<Stream>,
    /// When the queued datagrams will have left.
    busy_until: MonoTime,
}

struct Stream {
    end: EndId,
    channel: Option<Channel>,
    frames: VecDeque<Frame>,
    unsent: usize,
    /// How many bytes of the first frame have already been sent.
    sent: usize,
}

impl SharedLinks {
    fn time_for(&self, bytes: usize) -> Duration {
        Duration::from_nanos(self.rate.map_or(0, |rate| bytes as u64 * 1_000_000_000 / rate))
    }
}

impl Net {
    /// Routes the first `nodes` processes through the shared links.
    pub fn share_wan(&self, nodes: usize) {
        self.shared.wan.lock().nodes = nodes;
    }

    /// Sets the rate of every link between datacenters, in bytes per second.
    pub fn set_wan_rate(&self, rate: Option<u64>) {
        self.shared.wan.lock().rate = rate;
    }

    /// The congestion window of a connection with this round trip, if three connections share the link.
    pub(super) fn congestion_window(&self, rtt: Duration) -> usize {
        let window = self
            .shared
            .wan
            .lock()
            .rate
            .map(|rate| u128::from(rate) * (rtt + QUEUE).as_millis() / 3_000);
        window.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX)
    }

    /// How long a datagram waits in the queue; `None` if it is dropped.
    pub(super) fn queue_datagram(
        &self,
        from: ProcessId,
        to: ProcessId,
        bytes: usize,
    ) -> Option<Duration> {
        let Some(direction) = self.limited_direction(from, to) else { return Some(Duration::ZERO) };
        let now = self.shared.exec.now();
        let mut wan = self.shared.wan.lock();
        let time = wan.time_for(bytes + HEADER_BYTES);
        let link = wan.links.entry(direction).or_default();
        if link.busy_until.since(now) > QUEUE {
            return None;
        }
        link.busy_until = link.busy_until.max(now).after(time);
        Some(link.busy_until.since(now))
    }

    /// Sends a frame between nodes, through the shared link if there is one.
    pub(super) fn queue_frame(&self, end: EndId, channel: Option<Channel>, frame: Frame) {
        let Some(direction) =
            self.ends_of(end).and_then(|(from, to)| self.limited_direction(from, to))
        else {
            return self.transmit(end, frame);
        };
        let mut wan = self.shared.wan.lock();
        let streams = &mut wan.links.entry(direction).or_default().streams;
        let was_idle = streams.is_empty();
        let unsent = frame.encoded_len();
        match streams.iter_mut().find(|stream| stream.end == end && stream.channel == channel) {
            Some(stream) => {
                stream.unsent += unsent;
                stream.frames.push_back(frame);
            }
            None => {
                streams.push_back(Stream { end, channel, frames: [frame].into(), unsent, sent: 0 })
            }
        }
        drop(wan);
        if was_idle {
            self.start_packet(direction);
        }
    }

    fn start_packet(&self, direction: Direction) {
        let wan = self.shared.wan.lock();
        let Some(stream) = wan.links.get(&direction).and_then(|link| link.streams.front()) else {
            return;
        };
        let bytes = stream.unsent.min(PACKET_BYTES);
        let net = self.clone();
        self.shared.exec.after(wan.time_for(bytes + HEADER_BYTES), None, move || {
            net.finish_packet(direction, bytes)
        });
    }

    fn finish_packet(&self, direction: Direction, bytes: usize) {
        let mut wan = self.shared.wan.lock();
        let streams = &mut wan.links.entry(direction).or_default().streams;
        let Some(mut stream) = streams.pop_front() else { return };
        let end = stream.end;
        stream.unsent -= bytes;
        stream.sent += bytes;
        let mut complete = Vec::new();
        while let Some(length) =
            stream.frames.front().map(Frame::encoded_len).filter(|length| *length <= stream.sent)
        {
            stream.sent -= length;
            complete.extend(stream.frames.pop_front());
        }
        if stream.unsent > 0 && self.ends_of(end).is_some() {
            streams.push_back(stream);
        }
        let waiting = streams.iter().map(|stream| stream.unsent).sum();
        let queue_delay = wan.time_for(waiting).min(QUEUE);
        drop(wan);
        let mut conditions = self.shared.conditions.lock();
        *conditions.injected.entry("bytes on a shared link").or_default() +=
            (bytes + HEADER_BYTES) as u64;
        drop(conditions);
        for frame in complete {
            let net = self.clone();
            self.shared.exec.after(queue_delay, None, move || net.transmit(end, frame));
        }
        self.start_packet(direction);
    }

    /// The sender and the receiver of an end that is still open.
    fn ends_of(&self, end: EndId) -> Option<(ProcessId, ProcessId)> {
        let mut state = self.shared.state.lock();
        let (here, there) = state.pairs.get_mut(end.pair)?.ends_from(end.side);
        here.speaks().then_some((here.owner.process, there.owner.process))
    }

    fn limited_direction(&self, from: ProcessId, to: ProcessId) -> Option<Direction> {
        let wan = self.shared.wan.lock();
        wan.rate.filter(|_| from.0.max(to.0) < wan.nodes)?;
        let conditions = self.shared.conditions.lock();
        Some((conditions.dc_of(from)?, conditions.dc_of(to)?)).filter(|(from, to)| from != to)
    }
}
