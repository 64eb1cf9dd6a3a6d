//! Connects to the seeds at startup, and chooses their cluster.
//!
//! All seeds are dialled concurrently. [`Choice::First`] takes the first to respond.
//! [`Choice::Nearest`] waits as long again for the others and sorts by round-trip time: a seed
//! whose handshake takes twice as long is not the nearest.
//!
//! That seed decides alone if it is [authoritative](is_authoritative). Otherwise it may be a
//! reinstalled founder, so the other seeds are asked too. If they disagree and none is
//! authoritative, the client does not connect.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::discovery::Discovery;
use crate::error::Error;
use crate::link::{Dialer, Link};
use crate::runtime;

/// Least time that is waited for other seeds after the first: a handshake in one datacenter takes 2 ms, on a busy
/// machine 20.
const GRACE_MIN: Duration = Duration::from_millis(20);

/// The longest wait for the other seeds' answers: three round trips of 300 ms.
const COMPARE_MAX: Duration = Duration::from_secs(1);

/// Which seed is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    /// Whichever answers.
    First,
    /// The one with the lowest round-trip time.
    Nearest,
}

/// The seeds' cluster, and links to seeds with the best one first.
pub(super) async fn discover(
    dialer: &Dialer,
    seeds: &[String],
    choice: Choice,
    connect_timeout: Duration,
) -> Result<(Discovery, Vec<Arc<Link>>), Error> {
    let mut dials: FuturesUnordered<_> = seeds.iter().map(|seed| dialer.dial_seed(seed)).collect();
    let links = reach(&mut dials, choice).await?;
    let Some((best, others)) = links.split_first() else { unreachable!("a seed was reached") };
    let (mut answers, failure) = match Discovery::fetch(Arc::clone(best)).await {
        Ok(answer) if is_authoritative(&answer, seeds) => return Ok((answer, links)),
        Ok(answer) => (vec![answer], None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let mut fetches: FuturesUnordered<_> = others.iter().cloned().map(Discovery::fetch).collect();
    let ask_others = async {
        while !answers.last().is_some_and(|answer| is_authoritative(answer, seeds)) {
            tokio::select! {
                Some(dialed) = dials.next() => fetches.extend(dialed.map(Discovery::fetch)),
                Some(fetched) = fetches.next() => answers.extend(fetched),
                else => break,
            }
        }
    };
    // A seed that is down must not prevent the connection.
    let _ = tokio::time::timeout(COMPARE_MAX.min(connect_timeout / 4), ask_others).await;
    let chosen = answers.iter().min_by_key(|answer| {
        (
            !is_authoritative(answer, seeds),
            answer.claim.id().is_none(),
            !answer.claim.is_established(),
        )
    });
    let chosen = chosen.ok_or_else(|| Error::from_dials(Vec::from_iter(failure), None))?;
    let conflicts = |other: &Discovery| chosen.claim.ancestry.conflicts_with(other.claim.ancestry);
    if !is_authoritative(chosen, seeds) && answers.iter().any(conflicts) {
        return Err(ambiguous(&answers));
    }
    let members = answers.iter().filter(|other| chosen.claim.check(&other.claim).is_ok());
    Ok((chosen.clone(), members.map(|member| Arc::clone(&member.link)).collect()))
}

/// Whether the node is connected to a cluster that knows all `seeds`. A second cluster knows only its founders, and a node that
/// is left over from an earlier cluster is isolated.
fn is_authoritative(Discovery { view, claim, .. }: &Discovery, seeds: &[String]) -> bool {
    let nodes = view.topology.nodes();
    let is_known = |seed| nodes.iter().any(|node| node.address.as_ref() == Some(seed));
    claim.is_established() && !claim.is_isolated && seeds.iter().all(is_known)
}

fn ambiguous(answers: &[Discovery]) -> Error {
    let describe = |Discovery { link, claim, .. }: &Discovery| match claim.id() {
        Some(id) => format!("{} has cluster ID {id}", link.node()),
        None => format!("{} has no cluster ID", link.node()),
    };
    let mut nodes: Vec<String> = answers.iter().map(describe).collect();
    nodes.sort();
    let problem = format!(
        "seeds: they belong to different clusters with the same name ({}); stop the nodes of the wrong one, or remove them from the seeds",
        nodes.join(", ")
    );
    Error::Configuration { problems: vec![problem] }
}

/// Links to seeds, the best one first; at least one. Slower dials remain in `dials`.
async fn reach(
    dials: &mut FuturesUnordered<impl Future<Output = Result<Arc<Link>, Error>>>,
    choice: Choice,
) -> Result<Vec<Arc<Link>>, Error> {
    let start = runtime::now();
    let mut errors = Vec::new();
    let mut links: Vec<Arc<Link>> = Vec::new();
    while let Some(dialed) = dials.next().await {
        match dialed {
            Ok(link) => {
                links.push(link);
                break;
            }
            Err(error) => errors.push(error),
        }
    }
    if links.is_empty() {
        return Err(Error::from_dials(errors, None));
    }
    if choice == Choice::Nearest {
        let now = runtime::now();
        let grace = now.saturating_duration_since(start).max(GRACE_MIN);
        let until = tokio::time::Instant::from_std(now + grace);
        while let Ok(Some(dialed)) = tokio::time::timeout_at(until, dials.next()).await {
            links.extend(dialed.ok());
        }
        links.sort_by_key(|link| link.rtt());
    }
    Ok(links)
}
