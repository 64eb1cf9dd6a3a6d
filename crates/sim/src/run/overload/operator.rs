//! I58: during an overload, status names the bottleneck and no fault, and a node can join.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::topology::Edit;
use atoll_protocol::wire::{Reply, Request};
use parking_lot::Mutex;

use crate::plan::Bottleneck;
use crate::run::recovery::{Operator, wait_for};
use crate::world::{Newcomer, World};

/// All nodes answer a status request, which names the bottleneck and nothing else; no node is
/// suspected; a join ends within 60 s.
const OPERABLE: &str = "I58 an overloaded cluster can be operated";

/// The time allowed for a join. Its data would fill the disk's queue for a few seconds.
const JOIN_MAX: Duration = Duration::from_secs(60);

/// How often the progress of a join is checked.
const JOIN_POLL: Duration = Duration::from_millis(250);

/// Checks that the nodes report `bottleneck` and no other condition, and suspect no peer.
pub(super) fn check_status(world: &mut World, bottleneck: Option<Bottleneck>) {
    let codes: Arc<Mutex<Vec<String>>> = Arc::default();
    let found = codes.clone();
    let doing = Operator::start(world, 1, async move |mut operator| {
        let Some((Reply::Conditions(reports), _)) = operator.ask(&Request::Conditions).await else {
            return found.lock().push("no reply".to_owned());
        };
        for report in reports {
            match report.told {
                Ok(conditions) => {
                    found.lock().extend(conditions.into_iter().map(|condition| condition.code))
                }
                Err(_) => found.lock().push(format!("no reply from {}", report.node)),
            }
        }
    });
    wait_for(world, &doing);
    let codes = codes.lock();
    let expected = BTreeSet::from_iter(bottleneck.map(|bottleneck| match bottleneck {
        Bottleneck::Disk { .. } => "overloaded-disk",
        Bottleneck::Link { .. } => "overloaded-link",
    }));
    world.recorder.state().history.figures.push(format!("status: {codes:?}"));
    if BTreeSet::from_iter(codes.iter().map(String::as_str)) != expected {
        world.recorder.find(OPERABLE, format!("status reports {codes:?} instead of {expected:?}"));
    }
    if let Some(distrust) = world.describe_distrust() {
        world.recorder.find(OPERABLE, distrust);
    }
}

/// Adds `newcomer` to the rack of the first node, and waits until it has its data.
pub(super) fn join(world: &mut World, newcomer: &Newcomer) -> Option<()> {
    let dc = world.topology.dcs().first()?.name.clone();
    let rack = world.topology.nodes().first()?.rack.clone();
    let Newcomer { name: node, address, .. } = newcomer.clone();
    let add = Edit::Add { node, dc, rack, address, capacity: 100 };
    let (start, began) = (world.join(newcomer), world.exec.now());
    Operator::start(world, 1, async move |Operator { mut admin, recorder, .. }| {
        admin.insist(vec![add], &recorder).await;
        start();
    });
    let moves =
        |world: &World| world.topologies().iter().map(|topology| topology.moves().len()).max();
    while world.newcomers().is_empty() || moves(world) != Some(0) {
        if world.exec.now().since(began) > JOIN_MAX {
            let left = moves(world)?;
            world
                .recorder
                .find(OPERABLE, format!("a join has {left} moves left after {JOIN_MAX:?}"));
            return Some(());
        }
        world.run_until(world.exec.now().after(JOIN_POLL), |_| false);
    }
    let figure = format!("join: {:.1} s", world.exec.now().since(began).as_secs_f64());
    world.recorder.state().history.figures.push(figure);
    Some(())
}
