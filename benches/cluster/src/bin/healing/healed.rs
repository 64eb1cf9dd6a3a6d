//! What is left to heal: hints, comparisons, and keys whose replicas differ.

use std::time::{Duration, Instant};

use atoll_client::{Client, HintsCommand, RepairCommand, ReplicaState};
use rig::{Failure, pause};

/// Longest wait for replicas to become equal.
const HEALING_MAX: Duration = Duration::from_secs(300);

/// Questions about keys under way at once: a node refuses more on one connection.
pub(crate) const ASKED_AT_ONCE: usize = 8;

/// Waits until `is_so`.
pub(crate) async fn until<F: Future<Output = Result<bool, Failure>>>(
    since: Instant,
    mut is_so: impl FnMut() -> F,
) -> Result<(), Failure> {
    while !is_so().await? {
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
    let of = |report: &atoll_client::HintsReport| match &report.told {
        Ok(status) => status.waiting.iter().map(|waiting| waiting.hints).sum(),
        Err(_) => 1,
    };
    Ok(reports.iter().map(of).sum())
}

/// Comparisons that wait at all nodes; a node that does not answer, or has compared nothing, counts as one.
pub(crate) async fn pending(client: &Client) -> Result<u64, Failure> {
    let reports = client.repair(RepairCommand::Status).await?;
    let of = |report: &atoll_client::RepairReport| match &report.told {
        Ok(status) if status.last_round.is_some() => status.pending,
        _ => 1,
    };
    Ok(reports.iter().map(of).sum())
}

/// Keys whose replicas do not hold the same.
pub(crate) async fn apart(client: &Client, keys: &[String]) -> Result<usize, Failure> {
    let mut apart = 0;
    for some in keys.chunks(ASKED_AT_ONCE) {
        let asked: Vec<_> = some
            .iter()
            .map(|key| {
                let (client, key) = (client.clone(), key.clone());
                tokio::spawn(async move { client.explain("default", key).await })
            })
            .collect();
        for explained in asked {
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
