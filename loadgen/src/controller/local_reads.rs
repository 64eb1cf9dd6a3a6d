//! Counts the gets that the nodes answer locally during the measured phase, in all keyspaces with local reads.
//!
//! The warm-up is left out, because the first get of each key in a region is never local.

use std::collections::BTreeMap;
use std::time::Instant;

use atoll_client::Name;
use atoll_protocol::wire::methods::GetLocalReads;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::cluster::{Control, STATUS_TIMEOUT};
use crate::report::LocalReads;

/// The counters by node and keyspace.
pub(super) struct Counters(BTreeMap<(Name, Name), LocalReads>);

/// The task that reads the counters at the end of the warm-up.
pub(super) struct Baseline {
    over: CancellationToken,
    task: JoinHandle<Option<Counters>>,
}

impl Counters {
    /// `None` without a profile, on failure, or if no keyspace has the option.
    pub(super) async fn read(control: &Control) -> Option<Self> {
        let (client, request) = (control.client.as_ref()?, GetLocalReads::default());
        let mut counters = BTreeMap::new();
        for reply in timeout(STATUS_TIMEOUT, client.call(&request)).await.ok()?.ok()? {
            for of in reply.result.into_iter().flatten() {
                let gets = LocalReads { local_gets: of.local_gets, quorum_gets: of.quorum_gets };
                counters.insert((reply.node.clone(), of.keyspace), gets);
            }
        }
        (!counters.is_empty()).then_some(Self(counters))
    }

    /// Replaces these counters when the warm-up ends, if there is one.
    pub(super) fn into_baseline(
        self,
        control: &Control,
        warmup_end: Option<Instant>,
        tasks: &TaskTracker,
    ) -> Baseline {
        let (control, over) = (control.clone(), CancellationToken::new());
        let token = over.clone();
        let task = tasks.spawn(async move {
            let Some(end) = warmup_end else { return Some(self) };
            token.run_until_cancelled(tokio::time::sleep_until(end.into())).await?;
            Self::read(&control).await
        });
        Baseline { over, task }
    }

    fn since(&self, before: &Self) -> LocalReads {
        let mut sum = LocalReads::default();
        for (place, now) in &self.0 {
            // A restart resets the counters.
            let then = before.0.get(place).copied().filter(|then| {
                then.local_gets <= now.local_gets && then.quorum_gets <= now.quorum_gets
            });
            let then = then.unwrap_or_default();
            sum.local_gets += now.local_gets - then.local_gets;
            sum.quorum_gets += now.quorum_gets - then.quorum_gets;
        }
        sum
    }
}

impl Baseline {
    /// How much the counters have grown.
    pub(super) async fn finish(self, control: &Control) -> Option<LocalReads> {
        self.over.cancel();
        let before = self.task.await.ok()??;
        Some(Counters::read(control).await?.since(&before))
    }
}
