//! Connects to the seeds at startup, and chooses their cluster.
//!
//! Seeds are dialled three at a time (`dials.rs`). [`Choice::First`] takes the first to respond.
//! [`Choice::Nearest`] waits as long again for the others and sorts by round-trip time: a seed
//! whose handshake takes twice as long is not the nearest. It compares seeds of all datacenters.
//!
//! That seed decides alone if it is [authoritative](is_authoritative). Otherwise it may be a
//! reinstalled founder, so other seeds are asked too. If they disagree and none is
//! authoritative, the client does not connect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::topology::Topology;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::dials::{AT_ONCE, Dials};
use super::discovery::Discovery;
use crate::error::Error;
use crate::link::{Dialer, Link};
use crate::runtime;

/// Least time that is waited for other seeds after the first: a handshake in one datacenter takes 2 ms, on a busy
/// machine 20.
const GRACE_MIN: Duration = Duration::from_millis(20);

/// The longest wait for the other seeds' answers: three round trips of 300 ms.
const COMPARE_MAX: Duration = Duration::from_secs(1);

/// The answers after which no more seeds are dialled: all seeds of a profile with five datacenters.
const ANSWERS_MAX: usize = 15;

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
    let mut dials = Dials::new(seeds.iter().map(|seed| dialer.dial_seed(seed)).collect());
    let start = runtime::now();
    let mut links = vec![reach(&mut dials).await?];
    let grace = runtime::now().saturating_duration_since(start).max(GRACE_MIN);
    let have_all_started = dials.have_all_started();
    if choice == Choice::Nearest && have_all_started {
        gather(&mut dials, &mut links, grace).await;
    }
    let asked = Arc::clone(links.first().expect("a seed was reached"));
    let first = Discovery::fetch(Arc::clone(&asked)).await;
    if choice == Choice::Nearest && !have_all_started {
        let topology = first.as_ref().ok().map(|answer| &answer.view.topology);
        if topology.is_none_or(|topology| topology.dcs().len() > 1) {
            start_other_dcs(&mut dials, seeds, topology, &asked);
            gather(&mut dials, &mut links, grace).await;
        }
    }
    let (mut answers, failure) = match first {
        Ok(answer) if is_authoritative(&answer, seeds) => return Ok((answer, links)),
        Ok(answer) => (vec![answer], None),
        Err(error) => (Vec::new(), Some(error)),
    };
    links.retain(|link| !Arc::ptr_eq(link, &asked));
    let mut fetches: FuturesUnordered<_> =
        links.iter().take(ANSWERS_MAX).cloned().map(Discovery::fetch).collect();
    // A seed that is too old must not shorten the wait for one that can serve.
    if answers.is_empty() {
        answers.extend(next_answer(&mut dials, &mut fetches, Discovery::fetch, ANSWERS_MAX).await);
    }
    let ask_others = async {
        while !answers.last().is_some_and(|answer| is_authoritative(answer, seeds)) {
            let room = ANSWERS_MAX.saturating_sub(answers.len());
            let Some(answer) = next_answer(&mut dials, &mut fetches, Discovery::fetch, room).await
            else {
                break;
            };
            answers.push(answer);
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
    let chosen =
        chosen.ok_or_else(|| Error::from_dials(failure.into_iter().collect::<Vec<_>>(), None))?;
    let conflicts = |other: &Discovery| chosen.claim.ancestry.conflicts_with(other.claim.ancestry);
    if !is_authoritative(chosen, seeds) && answers.iter().any(conflicts) {
        return Err(ambiguous(&answers));
    }
    let members = answers.iter().filter(|other| chosen.claim.check(&other.claim).is_ok());
    // A seed that has not answered yet may still be the nearest.
    links.retain(|link| {
        chosen.view.topology.node_by_name(link.node()).is_some()
            && answers.iter().all(|answer| !Arc::ptr_eq(&answer.link, link))
    });
    links.extend(members.map(|member| Arc::clone(&member.link)));
    links.sort_by_cached_key(|link| link.rtt());
    Ok((chosen.clone(), links))
}

/// The next view of a seed, from at most `room` fetches at once; `None` once all seeds have answered or failed.
async fn next_answer<F: Future<Output = Result<Discovery, Error>>>(
    dials: &mut Dials<impl Future<Output = Result<Arc<Link>, Error>>>,
    fetches: &mut FuturesUnordered<F>,
    fetch: fn(Arc<Link>) -> F,
    room: usize,
) -> Option<Discovery> {
    loop {
        tokio::select! {
            Some(dialed) = dials.next(), if fetches.len() < room => fetches.extend(dialed.map(fetch)),
            Some(fetched) = fetches.next() => if fetched.is_ok() { return fetched.ok() },
            else => return None,
        }
    }
}

/// Whether the node is connected to a cluster that knows all `seeds`. A second cluster knows only its founders, and a node that
/// is left over from an earlier cluster is isolated.
fn is_authoritative(Discovery { view, claim, .. }: &Discovery, seeds: &[String]) -> bool {
    let nodes = view.topology.nodes();
    let known = BTreeSet::from_iter(nodes.iter().filter_map(|node| node.address.as_ref()));
    claim.is_established() && !claim.is_isolated && seeds.iter().all(|seed| known.contains(seed))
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

/// The first link. Slower dials remain in `dials`.
async fn reach(
    dials: &mut Dials<impl Future<Output = Result<Arc<Link>, Error>>>,
) -> Result<Arc<Link>, Error> {
    let mut errors = Vec::new();
    while let Some(dialed) = dials.next().await {
        match dialed {
            Ok(link) => return Ok(link),
            Err(error) => errors.push(error),
        }
    }
    Err(Error::from_dials(errors, None))
}

/// Adds the links that the started dials make within `grace`, and puts the nearest first.
async fn gather(
    dials: &mut Dials<impl Future<Output = Result<Arc<Link>, Error>>>,
    links: &mut Vec<Arc<Link>>,
    grace: Duration,
) {
    let until = tokio::time::Instant::from_std(runtime::now() + grace);
    while let Ok(Some(dialed)) = tokio::time::timeout_at(until, dials.next_started()).await {
        links.extend(dialed.ok());
    }
    links.sort_by_cached_key(|link| link.rtt());
}

/// Dials three seeds of each datacenter other than that of `reached`, and all seeds whose datacenter is not known.
fn start_other_dcs(
    dials: &mut Dials<impl Future>,
    seeds: &[String],
    topology: Option<&Topology>,
    reached: &Link,
) {
    let mut dc_of = BTreeMap::new();
    if let Some(topology) = topology {
        let nodes = topology.node_indices().filter_map(|index| topology.node(index));
        dc_of.extend(
            nodes.filter_map(|node| Some((node.address.as_ref()?, &topology.dc(node.dc)?.name))),
        );
    }
    let mut started = BTreeMap::from([(reached.dc(), AT_ONCE)]);
    dials.start(|position| {
        let Some(dc) = seeds.get(position).and_then(|seed| dc_of.get(seed)) else { return true };
        let count = started.entry(*dc).or_default();
        *count += 1;
        *count <= AT_ONCE
    });
}
