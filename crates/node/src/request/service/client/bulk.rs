//! Paces the requests of bulk commands while the node serves applications (decision 0092).
//!
//! 1. Bulk requests take turns. A batch starts in short steps, and other requests run between them.
//! 2. Each step is followed by the pacer's pause, and a longer one if compaction falls behind. The sender's window sees the latency, and sends no more meanwhile.
//!
//! Invariants
//! - No step waits for a reply, so distant replicas and slow syncs do not lower the rate further.
//! - A request waits for at most a quarter of its timeout.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::dispatch::Window;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;

use super::ClientService;
use super::batch::Starts;
use super::decode::Operation;
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::runtime::env::Env;
use crate::runtime::pacer::{PAUSE_MIN, Pacer, WorkClass};

/// The size of a step: 8 values of 1 KiB, or 24 reads.
const STEP_BYTES: usize = 12 << 10;

/// A request waits for at most one part in this many of its timeout.
const WAIT_DIVISOR: u32 = 4;

impl ClientService {
    #[inline(never)]
    pub(super) fn execute_paced(
        self: Arc<Self>,
        operation: Operation,
        payload: Bytes,
        mut params: RequestParams,
        mut reply_to: ReplyTo,
    ) {
        if let Some(slot) = &mut reply_to.slot {
            slot.ignore_latency();
        }
        self.tasks.clone().spawn("bulk-request", async move {
            let (env, arrived) = (&self.env, params.arrival.at);
            let latest: MonoTime = arrived.after(params.deadline.since(arrived) / WAIT_DIVISOR);
            let _turn = env.until(latest, self.bulk_turn.lock()).await;
            params.arrival.at = env.mono();
            let is_read = matches!(operation, Operation::Contexts(_));
            let starts: Starts<'_> = match operation {
                Operation::Contexts(batch) => self.contexts(batch, params, reply_to),
                Operation::Puts(batch) => self.put_batch(batch, payload, params, reply_to),
                single => Box::new(std::iter::once_with(|| {
                    self.execute(single, payload, params, reply_to);
                    0
                })),
            };
            let for_compaction = |bytes| self.replica.bulk_pause(if is_read { 0 } else { bytes });
            start_in_steps(env, self.replica.pacer(), starts, for_compaction, latest).await;
        });
    }
}

/// Starts all requests, and pauses after each step until `latest`. `for_compaction` gets the bytes of a step.
async fn start_in_steps(
    env: &Env,
    pacer: &Pacer,
    mut starts: Starts<'_>,
    for_compaction: impl Fn(usize) -> Duration,
    latest: MonoTime,
) {
    let threads = u32::try_from(env.parallelism()).unwrap_or(u32::MAX).max(1);
    let mut owed = Duration::ZERO;
    loop {
        let (began, mut bytes): (MonoTime, usize) = (env.mono(), 0);
        while bytes < STEP_BYTES
            && let Some(length) = starts.next()
        {
            bytes += Window::KEY_BYTES + length;
        }
        if bytes == 0 {
            return;
        }
        // The stripes mint the records meanwhile, so their time counts too.
        tokio::task::yield_now().await;
        let now: MonoTime = env.mono();
        let mut pause = pacer.pause(WorkClass::Bulk, now, now.since(began) / threads);
        owed += for_compaction(bytes);
        if owed >= PAUSE_MIN {
            pause += std::mem::take(&mut owed);
        }
        if !pause.is_zero() && now < latest {
            env.sleep_until(now.after(pause).min(latest)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use futures_util::FutureExt;

    use super::*;
    use crate::runtime::env::RealEnv;

    #[tokio::test]
    async fn other_tasks_run_after_each_step_of_a_batch() {
        let (env, pacer, started) = (RealEnv::create(), Pacer::default(), AtomicUsize::new(0));
        let starts =
            std::iter::repeat_n(STEP_BYTES / 4, 10).inspect(|_| _ = started.fetch_add(1, Relaxed));
        let mut steps = Box::pin(start_in_steps(
            &env,
            &pacer,
            Box::new(starts),
            |_| Duration::ZERO,
            env.mono(),
        ));
        let mut seen = Vec::new();
        while steps.as_mut().now_or_never().is_none() {
            seen.push(started.load(Relaxed));
        }
        assert_eq!(seen, [4, 8, 10]);
    }

    #[tokio::test]
    async fn a_batch_waits_while_compaction_is_behind() {
        let (env, pacer, started) = (RealEnv::create(), Pacer::default(), AtomicUsize::new(0));
        let starts =
            std::iter::repeat_n(STEP_BYTES, 2).inspect(|_| _ = started.fetch_add(1, Relaxed));
        let hour = Duration::from_hours(1);
        let steps =
            start_in_steps(&env, &pacer, Box::new(starts), |_| hour, env.mono().after(hour));
        let mut steps = Box::pin(steps);
        assert!((0..10).all(|_| steps.as_mut().now_or_never().is_none()));
        assert_eq!(started.load(Relaxed), 1);
    }
}
