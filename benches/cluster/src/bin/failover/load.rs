//! An open loop of requests: each starts on schedule, whatever has become of the earlier ones.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rig::Failure;
use tokio::time::{Instant, interval, timeout};

use crate::clients::{Interface, Operation};

/// Keys per column.
const KEYS: usize = 200;

/// Longer than any default timeout. With the rate, it bounds the requests in flight.
const REQUEST_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Sample {
    pub(crate) started: Instant,
    pub(crate) error: Option<String>,
}

/// Writes every key once.
pub(crate) async fn populate(interface: &Interface) -> Result<(), Failure> {
    for key in 0..KEYS {
        timeout(REQUEST_MAX, interface.request(Operation::Write, key)).await??;
    }
    Ok(())
}

/// Alternates writes and reads until `end`, and waits for the last replies.
pub(crate) async fn run(interface: &Interface, rate: u32, end: Instant) -> Vec<Sample> {
    let mut ticks = interval(Duration::from_secs(1) / rate);
    let mut in_flight = FuturesUnordered::new();
    let mut samples = Vec::new();
    loop {
        tokio::select! {
            _ = ticks.tick(), if Instant::now() < end => in_flight.push(sample(interface, samples.len() + in_flight.len())),
            Some(sample) = in_flight.next() => samples.push(sample),
            else => return samples,
        }
    }
}

async fn sample(interface: &Interface, number: usize) -> Sample {
    let started = Instant::now();
    // Reads are half a cycle behind the writes.
    let (operation, offset) = [(Operation::Write, 0), (Operation::Read, KEYS / 2)][number % 2];
    let result =
        timeout(REQUEST_MAX, interface.request(operation, (number / 2 + offset) % KEYS)).await;
    let result = result.unwrap_or_else(|_| Err(format!("no reply in {REQUEST_MAX:?}").into()));
    Sample { started, error: result.err().map(|error| error.to_string()) }
}
