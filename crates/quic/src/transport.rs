//! QUIC's knobs, each with its reason.
//!
//! One set for every connection of an endpoint, on both sides of it. The profiles differ in the congestion controller
//! (`congestion`) and in the ACK delay that it needs.
//!
//! Invariants
//! - What one connection may pin is bounded: [`RECEIVE_WINDOW_BYTES`] unread plus [`SEND_WINDOW_BYTES`] unsent.
//! - Segmentation offload is on by default: without it a packet costs 2.2 times as much.
//! - Datagrams that no task takes push out older ones: they never pin more than [`DATAGRAM_BUFFER_BYTES`].
//! - No bidirectional streams: nothing that is not used is accepted.

use std::sync::Arc;
use std::time::Duration;

use quinn::{AckFrequencyConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt};

use crate::congestion::{Factory, Profile};

/// Silence after which a connection counts as dead. Longer than three keep-alives (3 × 1 s), so that two lost pings
/// do not cut it; short enough that a partition is noticed before most request deadlines run into it.
pub const IDLE_TIMEOUT: Duration = Duration::from_millis(IDLE_TIMEOUT_MILLIS as u64);

/// [`IDLE_TIMEOUT`] as QUIC carries it.
const IDLE_TIMEOUT_MILLIS: u32 = 4_000;

/// Interval of pings on a silent connection: a quarter of [`IDLE_TIMEOUT`].
pub const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// Bytes that a peer may have sent before we read them, per connection: 2 × 1 Gbit/s × 60 ms = 15 MB.
pub(crate) const RECEIVE_WINDOW_BYTES: u32 = 16 * 1_024 * 1_024;

/// The same for one stream: half, so that one lane cannot take the whole window of the connection.
pub(crate) const STREAM_RECEIVE_WINDOW_BYTES: u32 = RECEIVE_WINDOW_BYTES / 2;

/// Bytes that QUIC holds for us until the peer acknowledges them, per connection: like the receive window.
pub(crate) const SEND_WINDOW_BYTES: u64 = 16 * 1_024 * 1_024;

/// Most lanes that a side may open.
pub const LANES_MAX: u8 = 8;

/// Ordered channels of a connection; see [`Connection::send_on`](crate::Connection::send_on).
pub const CHANNELS: usize = 3;

const _: () = assert!(LANES_MAX as usize + CHANNELS <= UNI_STREAMS_MAX as usize);

/// Streams that a peer may have open at once: its lanes, its channels and some spare.
const UNI_STREAMS_MAX: u32 = 2 * LANES_MAX as u32;

/// Packets that the peer may leave unacknowledged: every tenth instead of every second saves 25 % of the CPU of small
/// exchanges, whose packets are half acknowledgements.
const ACK_THRESHOLD: u32 = 10;

/// How long the peer may delay an ACK on endpoints that can have WAN connections. Windows below [`ACK_THRESHOLD`] packets depend on
/// this timer, and the default of 25 ms would look like a queue to the WAN controller.
const WAN_ACK_DELAY: Duration = Duration::from_millis(10);

/// Time between searches for a larger MTU, each of which wastes a dozen large probes. A smaller MTU is detected by loss at any time.
const MTU_PROBE_INTERVAL: Duration = Duration::from_secs(3_600);

/// Longest UDP payload that a path is probed for, and that this side takes. Most of what QUIC costs, it costs per packet; loopback and
/// networks with jumbo frames carry these. Other paths lose a dozen probes, which count as no congestion.
pub(crate) const PACKET_BYTES_MAX: u16 = 6_400;

// quinn hands ten packets to the kernel at once. If they exceed a UDP datagram, all are lost, and the connection lives on timeouts.
const _: () = assert!(10 * PACKET_BYTES_MAX as usize <= 65_507);

/// Longest datagram: QUIC's least packet of 1 200 bytes, less headers, keys of connections and room for other frames, so
/// that it fits every path.
pub const DATAGRAM_BYTES_MAX: usize = 1_100;

/// Bytes of datagrams that wait on a connection, each way: some sixty of the longest. Older ones make room.
pub const DATAGRAM_BUFFER_BYTES: usize = 64 * 1_024;

/// Whether one system call may send several datagrams (UDP generic segmentation offload).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Offload {
    /// Use it where the kernel supports it.
    #[default]
    On,
    /// Send single datagrams, for drivers and tunnels that lose segmented sends.
    Off,
}

/// The transport settings that differ between endpoints.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TransportOptions {
    pub(crate) profile: Profile,
    pub(crate) offload: Offload,
}

/// What went over a path, and what it did to the packets of this side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PathStatistics {
    /// Packets sent.
    pub sent_packets: u64,
    /// Packets that count as lost.
    pub lost_packets: u64,
    /// Bytes of UDP sent, headers of UDP and IP excluded: all there is of the connection, acknowledgements among it.
    pub sent_bytes: u64,
    /// The same of what was received.
    pub received_bytes: u64,
}

impl std::ops::Add for PathStatistics {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            sent_packets: self.sent_packets + other.sent_packets,
            lost_packets: self.lost_packets + other.lost_packets,
            sent_bytes: self.sent_bytes + other.sent_bytes,
            received_bytes: self.received_bytes + other.received_bytes,
        }
    }
}

/// The transport settings of an endpoint.
pub(crate) fn transport_config(options: TransportOptions) -> Arc<TransportConfig> {
    let mut ack_frequency = AckFrequencyConfig::default();
    ack_frequency.ack_eliciting_threshold(VarInt::from_u32(ACK_THRESHOLD));
    if options.profile != Profile::Lan {
        ack_frequency.max_ack_delay(Some(WAN_ACK_DELAY));
    }
    let idle_timeout = IdleTimeout::from(VarInt::from_u32(IDLE_TIMEOUT_MILLIS));
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(PACKET_BYTES_MAX).interval(MTU_PROBE_INTERVAL);
    let mut config = TransportConfig::default();
    config
        .max_idle_timeout(Some(idle_timeout))
        .keep_alive_interval(Some(KEEP_ALIVE))
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(UNI_STREAMS_MAX))
        .receive_window(VarInt::from_u32(RECEIVE_WINDOW_BYTES))
        .stream_receive_window(VarInt::from_u32(STREAM_RECEIVE_WINDOW_BYTES))
        .send_window(SEND_WINDOW_BYTES)
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER_BYTES))
        .datagram_send_buffer_size(DATAGRAM_BUFFER_BYTES)
        .enable_segmentation_offload(options.offload == Offload::On)
        .congestion_controller_factory(Arc::new(Factory(options.profile)))
        .mtu_discovery_config(Some(discovery))
        .ack_frequency_config(Some(ack_frequency));
    Arc::new(config)
}
