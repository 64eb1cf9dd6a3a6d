//! In a healthy datacenter, concurrent updates of a string in a merged keyspace are all kept, whichever nodes receive them.

use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{ErrorCode, PutRequest, Reply, Request};

use super::regions::Regions;
use super::{GET, KEY, blind_put};
use crate::check::sums::COUNTED;
use crate::run::recovery::{Operator, wait_for};
use crate::world::World;

/// How often the client of each of the three nodes increments the string.
const UPDATES: i64 = 20;

pub(in crate::run::drills) fn update_through_all_nodes(world: &mut World) -> Option<()> {
    let mut regions = Regions::new(world)?;
    let clients = [0, 1, 2].map(|node| {
        Operator::start(regions.world, 1, async move |mut operator: Operator| {
            for _ in 0..UPDATES {
                if increment(&mut operator, node).await.is_none() {
                    operator.recorder.find(COUNTED, format!("an update through node {node} fails"));
                }
            }
        })
    });
    clients.iter().all(|client| wait_for(regions.world, client)).then_some(())?;
    regions.check(COUNTED, KEY, &GET, 3 * UPDATES)
}

/// Reads the number and puts the next one, until the context is not refused.
async fn increment(Operator { admin, .. }: &mut Operator, node: usize) -> Option<()> {
    loop {
        let (get, payload) = GET.encode(KEY, Level::LocalQuorum);
        let (Reply::Get { context, .. }, value) = admin.ask(node, &get, payload).await? else {
            return None;
        };
        let next = str::from_utf8(&value).ok()?.parse().unwrap_or(0_i64) + 1;
        let put = Request::Put(PutRequest { context: Some(context), ..blind_put(KEY.to_owned()) });
        match admin.ask(node, &put, next.to_string().into()).await?.0 {
            Reply::Failed(failure) if failure.code() == Some(ErrorCode::StaleContext) => {}
            reply => return matches!(reply, Reply::Put(_)).then_some(()),
        }
    }
}
