//! What is left to heal: hints, and keys whose replicas differ.

use std::time::{Duration, Instant};

use atoll_client::Client;
use atoll_client::admin::{HintsCommand, ReplicaState};
use rig::{Failure, pause};

/// Longest wait for replicas to become equal.
const HEALING_MAX: Duration = Duration::from_secs(300);

/// `explain` requests in flight: a node refuses more on one connection.
const EXPLAINS_MAX: usize = 8;

/// Waits until `condition` holds.
pub(crate) async fn until<F: Future<Output = Result<bool, Failure>>>(
    since: Instant,
    mut condition: impl FnMut() -> F,
) -> Result<(), Failure> {
    while !condition().await? {
        if since.elapsed() > HEALING_MAX {
            return Err(format!("not healed within {HEALING_MAX:?}").into());
        }
        pause(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Hints that wait at all nodes; a node that does not answer counts as one.
pub(crate) async fn waiting(client: &Client) -> Result<u64, Failure> {
    let reports = client.hints(HintsCommand::List).await?;
    let count = |report: &atoll_client::admin::HintsReport| match &report.told {
        Ok(status) => status.waiting.iter().map(|waiting| waiting.hints).sum(),
        Err(_) => 1,
    };
    Ok(reports.iter().map(count).sum())
}

/// Keys whose replicas do not hold the same.
pub(crate) async fn apart(client: &Client, keys: &[String]) -> Result<usize, Failure> {
    let mut apart = 0;
    for some in keys.chunks(EXPLAINS_MAX) {
        let requests: Vec<_> = some
            .iter()
            .map(|key| {
                let (client, key) = (client.clone(), key.clone());
                tokio::spawn(async move { client.explain("default", key).await })
            })
            .collect();
        for explained in requests {
            let digests: Vec<Option<u128>> = explained
                .await??
                .replicas
                .iter()
                .map(|replica| match &replica.state {
                    ReplicaState::Present { digest, .. } => Some(*digest),
                    ReplicaState::Absent | ReplicaState::Unreachable { .. } => None,
                })
                .collect();
            let is_equal = digests.iter().all(|digest| digest.is_some() && *digest == digests[0]);
            apart += usize::from(!is_equal);
        }
    }
    Ok(apart)
}
