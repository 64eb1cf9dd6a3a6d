//! QUIC transport parameters, and the reasons for their values.
//!
//! One set for every connection of an endpoint, on both sides of it. The profiles differ in the congestion controller
//! (`congestion`) and in the ACK delay that it needs.
//!
//! Invariants
//! - A connection buffers at most [`RECEIVE_WINDOW_BYTES`] of unread and [`SEND_WINDOW_BYTES`] of unacknowledged data.
//! - Segmentation offload is on by default: without it a packet costs 2.2 times as much.
//! - Unread datagrams use at most [`DATAGRAM_BUFFER_BYTES`]; new ones evict the oldest.
//! - Bidirectional streams are unused, and therefore refused.

use std::sync::Arc;
use std::time::Duration;

use quinn::{AckFrequencyConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt};

use crate::congestion::{Factory, Profile};

/// Idle time after which a connection is considered dead. It exceeds three keep-alive intervals (3 × 1 s) to tolerate two lost
/// pings, but is short enough to detect a partition before most requests time out.
pub const IDLE_TIMEOUT: Duration = Duration::from_millis(IDLE_TIMEOUT_MILLIS as u64);

/// [`IDLE_TIMEOUT`] in milliseconds, the unit of the transport parameter.
const IDLE_TIMEOUT_MILLIS: u32 = 4_000;

/// Interval of pings on a silent connection: a quarter of [`IDLE_TIMEOUT`].
pub const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// The receive window per connection. It covers twice the bandwidth-delay product of 1 Gbit/s and 60 ms, which is 15 MB.
pub(crate) const RECEIVE_WINDOW_BYTES: u32 = 16 * 1_024 * 1_024;

/// The receive window per stream: half of the connection's, so that one lane cannot use all of it.
pub(crate) const STREAM_RECEIVE_WINDOW_BYTES: u32 = RECEIVE_WINDOW_BYTES / 2;

/// Maximum bytes per connection that QUIC buffers until the peer acknowledges them. Equal to the receive window.
pub(crate) const SEND_WINDOW_BYTES: u64 = 16 * 1_024 * 1_024;

/// Maximum number of lanes that each side may open.
pub const LANES_MAX: u8 = 8;

/// Ordered channels of a connection; see [`Connection::send_on`](crate::Connection::send_on).
pub const CHANNELS: usize = 3;

const _: () = assert!(LANES_MAX as usize + CHANNELS <= UNI_STREAMS_MAX as usize);

/// The number of unidirectional QUIC streams that a peer may have open at once. It exceeds what lanes and channels need.
const UNI_STREAMS_MAX: u32 = 2 * LANES_MAX as u32;

/// Packets that the peer may leave unacknowledged. Acknowledging every tenth instead of every second packet saves 25% of the CPU
/// time of small exchanges, where half of the packets would be ACKs.
const ACK_THRESHOLD: u32 = 10;

/// How long the peer may delay an ACK on endpoints that can have WAN connections. Windows below [`ACK_THRESHOLD`] packets depend on
/// this timer, and the default of 25 ms would look like a queue to the WAN controller.
const WAN_ACK_DELAY: Duration = Duration::from_millis(10);

/// Time between searches for a larger MTU, each of which wastes a dozen large probes. A smaller MTU is detected by loss at any time.
const MTU_PROBE_INTERVAL: Duration = Duration::from_secs(3_600);

/// The largest UDP payload that MTU discovery probes for and this side accepts. QUIC's cost is mostly per packet, and loopback
/// and jumbo frames support this size. Other paths lose a dozen probes, which does not count as congestion.
pub(crate) const PACKET_BYTES_MAX: u16 = 6_400;

// quinn passes ten packets to the kernel at once. If they exceed the maximum UDP datagram, all are lost, and the connection
// progresses only through retransmission timeouts.
const _: () = assert!(10 * PACKET_BYTES_MAX as usize <= 65_507);

/// Maximum datagram size, which fits every path: QUIC's minimum MTU of 1 200 bytes, less headers, connection ids and space for
/// other frames.
pub const DATAGRAM_BYTES_MAX: usize = 1_100;

/// Size of a connection's datagram buffer in each direction: about 60 full datagrams. When it is full, the oldest are dropped.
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

/// Traffic and packet loss counters of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PathStatistics {
    /// Packets sent.
    pub sent_packets: u64,
    /// Packets that count as lost.
    pub lost_packets: u64,
    /// UDP payload bytes sent, including ACKs and other QUIC overhead, but not UDP and IP headers.
    pub sent_bytes: u64,
    /// UDP payload bytes received.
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
