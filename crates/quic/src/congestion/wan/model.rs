//! A packet-level model of senders behind one drop-tail bottleneck, with pacing and delayed ACKs. Times are in seconds.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_prng::SplitMix64;

use super::{Ack, Wan};

const MTU: u16 = 1_450;
const PACKET: u64 = MTU as u64;
const TICKS_PER_SECOND: u32 = 1_000;
const TICK: f64 = 1.0 / TICKS_PER_SECOND as f64;
const ACK_DELAY: f64 = 0.010;
const PACER_BURST: f64 = 10.0;
const ACK_THRESHOLD: usize = 10;

pub(super) struct Network {
    pub(super) mbit: f64,
    pub(super) rtt: f64,
    pub(super) buffer: f64,
    pub(super) loss_per_mille: u64,
    /// Drop as a token bucket of size `buffer` would, without adding delay.
    pub(super) is_policer: bool,
    /// Senders stall for this long, about five times a second.
    pub(super) stall: f64,
    pub(super) flows: Vec<Flow>,
    now: f64,
    busy_until: f64,
    prng: SplitMix64,
}

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) utilization: f64,
    pub(super) loss: f64,
    pub(super) queue_p99: f64,
    /// Each flow's share of the link's rate.
    pub(super) shares: Vec<f64>,
}

pub(super) struct Flow {
    pub(super) wan: Wan,
    /// Packets per second that the application offers.
    pub(super) demand: f64,
    /// Replaces `wan`.
    cubic: Option<Cubic>,
    in_flight: VecDeque<Packet>,
    tokens: f64,
    smoothed_rtt: f64,
    stalled_until: f64,
}

struct Packet {
    sent: f64,
    /// When an immediate ACK would arrive.
    due: f64,
    is_lost: bool,
}

/// Cubic with its Reno-friendly region, in packets.
struct Cubic {
    window: f64,
    maximum: Option<f64>,
    epoch: f64,
}

impl Network {
    pub(super) fn new(mbit: f64, rtt: f64, flows: usize, seed: u64) -> Self {
        Self {
            mbit,
            rtt,
            buffer: 0.1,
            loss_per_mille: 0,
            is_policer: false,
            stall: 0.0,
            flows: (0..flows).map(|_| Flow::wan()).collect(),
            now: 0.0,
            busy_until: 0.0,
            prng: SplitMix64::new(seed),
        }
    }

    pub(super) fn run(&mut self, seconds: u32) -> Outcome {
        let service = f64::from(MTU) * 8e-6 / self.mbit;
        let mut shares = vec![0.0; self.flows.len()];
        let mut queues = Vec::new();
        let mut lost = 0.0;
        for _ in 0..seconds * TICKS_PER_SECOND {
            self.now += TICK;
            for (flow, share) in self.flows.iter_mut().zip(&mut shares) {
                // Skipping some ticks prevents phase effects between flows.
                if self.now < flow.stalled_until || self.prng.bits().is_multiple_of(16) {
                    continue;
                }
                if self.prng.bits().is_multiple_of(200) {
                    flow.stalled_until = self.now + self.stall;
                }
                while flow.receive_ack(self.now) {}
                // quinn paces at 1.25 times its window, which includes the headroom.
                let rate = (1.4 * flow.window() / flow.smoothed_rtt).min(flow.demand);
                flow.tokens = (flow.tokens + rate * TICK).min(PACER_BURST.max(2.0 * rate * TICK));
                while flow.tokens >= 1.0 && flow.in_flight.len() as f64 + 1.5 < flow.window() {
                    flow.tokens -= 1.0;
                    let queue = (self.busy_until - self.now).max(0.0);
                    let is_lost =
                        queue > self.buffer || self.prng.bits() % 1_000 < self.loss_per_mille;
                    if is_lost {
                        lost += 1.0;
                    } else {
                        self.busy_until = self.now + queue + service;
                        *share += service / f64::from(seconds);
                    }
                    let delay = if self.is_policer { 0.0 } else { queue + service };
                    let due = self.now + delay + self.rtt;
                    flow.in_flight.push_back(Packet { sent: self.now, due, is_lost });
                    queues.push(delay);
                }
            }
        }
        queues.sort_by(f64::total_cmp);
        let queue_p99 = queues[queues.len() * 99 / 100];
        Outcome {
            utilization: shares.iter().sum(),
            loss: lost / queues.len() as f64,
            queue_p99,
            shares,
        }
    }
}

impl Flow {
    pub(super) fn wan() -> Self {
        Self {
            wan: Wan::new(MTU),
            demand: f64::INFINITY,
            cubic: None,
            in_flight: VecDeque::new(),
            tokens: 1.0,
            smoothed_rtt: 0.1,
            stalled_until: 0.0,
        }
    }

    pub(super) fn cubic() -> Self {
        Self { cubic: Some(Cubic { window: 10.0, maximum: None, epoch: 0.0 }), ..Self::wan() }
    }

    fn window(&self) -> f64 {
        self.cubic.as_ref().map_or(self.wan.window() as f64 / f64::from(MTU), |cubic| cubic.window)
    }

    /// Handles the next ACK frame, if it has arrived.
    fn receive_ack(&mut self, now: f64) -> bool {
        let arrived = self
            .in_flight
            .iter()
            .take(ACK_THRESHOLD + 1)
            .take_while(|packet| packet.due <= now)
            .count();
        if arrived == 0 || (arrived <= ACK_THRESHOLD && now < self.in_flight[0].due + ACK_DELAY) {
            return false;
        }
        let in_flight = self.in_flight.len() as u64 * PACKET;
        let (lost, acked): (Vec<_>, Vec<_>) =
            self.in_flight.drain(..arrived).partition(|packet| packet.is_lost);
        let time = Duration::from_secs_f64;
        if let Some(newest) = acked.last() {
            self.smoothed_rtt += (newest.due - newest.sent - self.smoothed_rtt) / 8.0;
            let ack =
                Ack { sent: time(newest.sent), bytes: acked.len() as u64 * PACKET, in_flight };
            match &mut self.cubic {
                Some(cubic) => cubic.on_ack(now, acked.len() as f64),
                None => self.wan.on_ack(time(now), ack),
            }
        }
        for packet in lost {
            match &mut self.cubic {
                Some(cubic) => cubic.on_loss(now, packet.sent),
                None => self.wan.on_loss(time(now), time(packet.sent), PACKET),
            }
        }
        true
    }
}

impl Cubic {
    fn on_ack(&mut self, now: f64, packets: f64) {
        let per_round = self.maximum.map_or(self.window, |maximum| {
            let target = 0.4 * (now - self.epoch - (maximum * 0.75).cbrt()).powi(3) + maximum;
            (target - self.window).clamp(0.53, self.window / 2.0)
        });
        self.window += per_round * packets / self.window;
    }

    fn on_loss(&mut self, now: f64, sent: f64) {
        if sent > self.epoch {
            *self = Self {
                window: (self.window * 0.7).max(2.0),
                maximum: Some(self.window),
                epoch: now,
            };
        }
    }
}
