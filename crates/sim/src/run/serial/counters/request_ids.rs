//! I74: once the clocks agree, an addition with a new request ID is accepted, whatever they showed before.
//! After a clock correction, this needs cluster version 6, so it runs after the finalization.
//!
//! Reports
//! - `I74 a new request ID is accepted`: Once the clocks agree, an addition with a new request ID
//!   is accepted, whatever they showed before. After a clock correction, the cluster is first
//!   upgraded to version 6 or later.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::types::RequestId;
use atoll_protocol::wire::Reply;

use super::Counters;
use crate::run::admin::ATTEMPTS;
use crate::run::epochs::RETRY_DELAY;
use crate::run::serial::run_to_end;
use crate::world::World;

/// Clocks that differ by more may rightly refuse each other's IDs.
const SKEW_MAX: Duration = Duration::from_secs(60);

impl Counters {
    /// Sends the plan's final additions. They are not recorded, so the histories must have been checked.
    pub(in crate::run) fn check_request_ids(&self, world: &mut World) {
        let count = world.plan().workload.data.final_additions as usize;
        if count == 0 || self.is_gone(world) {
            return;
        }
        world.align_clocks(SKEW_MAX);
        let Some(&(coordinator, _)) = self.founders.first() else { return };
        if self.newest.lock().0 > world.recorder.wall(coordinator).after(SKEW_MAX).as_micros() {
            world.recorder.reach("new request ID behind a stored timestamp");
        }
        let now = world.recorder.wall(coordinator);
        for usage in self.all.iter().take(count).map(|counter| counter.lock().usage) {
            let id = RequestId::from_parts(now, u64::MAX.into());
            let (request, payload) =
                usage.native_addition(0, Some(id)).encode(&usage.key(), Level::Quorum);
            run_to_end(world, "an addition did not end", |mut client| async move {
                let mut answer = None;
                for _ in 0..ATTEMPTS {
                    answer = client.admin.ask(0, &request, payload.clone()).await;
                    if matches!(answer, Some((Reply::Redis, _))) {
                        return;
                    }
                    client.admin.env.sleep(RETRY_DELAY).await;
                }
                client
                    .recorder
                    .find("I74 a new request ID is accepted", format!("{usage:?}: {answer:?}"));
            });
        }
    }
}
