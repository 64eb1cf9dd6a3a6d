//! Follows the topology: how many partitions move, and for how long each is joint.
//!
//! It polls at rest as often as while data moves, so that it adds the same load to every phase.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use atoll_client::Client;
use rig::{Failure, pause};
use tokio::sync::watch;

/// The interval between polls, which is the resolution of joint times.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Longest wait for a stage.
const WAIT_MAX: Duration = Duration::from_secs(1_200);

/// The result of the last poll.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    /// Partitions that change their owners.
    pub(super) moving: usize,
    /// Those of them that have old and new owners now.
    pub(super) joint: usize,
    /// For how long each partition was joint, in the order in which that ended.
    pub(super) joint_times: Vec<Duration>,
}

/// Follows one cluster until it is dropped.
pub(super) struct Watch(watch::Receiver<Seen>);

impl Watch {
    pub(super) fn start(client: Client) -> Self {
        let (sender, receiver) = watch::channel(Seen::default());
        tokio::spawn(follow(client, sender));
        Self(receiver)
    }

    pub(super) fn seen(&self) -> Seen {
        self.0.borrow().clone()
    }

    /// Waits until a poll meets `condition`.
    pub(super) async fn until(&self, condition: impl FnMut(&Seen) -> bool) -> Result<(), Failure> {
        let mut polls = self.0.clone();
        tokio::time::timeout(WAIT_MAX, polls.wait_for(condition)).await??;
        Ok(())
    }
}

async fn follow(client: Client, seen: watch::Sender<Seen>) {
    let mut since = BTreeMap::new();
    while !seen.is_closed() {
        pause(POLL_INTERVAL).await;
        let Ok(topology) = client.topology().await else { continue };
        let joint = topology.moves().filter_map(|(place, next)| Some((place, next.joint()?)));
        let began = |name| (name, since.remove(&name).unwrap_or_else(Instant::now));
        let joint: BTreeMap<_, _> = joint.map(began).collect();
        seen.send_modify(|seen| {
            (seen.moving, seen.joint) = (topology.moves().len(), joint.len());
            seen.joint_times.extend(since.values().map(Instant::elapsed));
        });
        since = joint;
    }
}
