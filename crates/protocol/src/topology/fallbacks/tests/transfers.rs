//! Exhaustive models of a refill and a factor change beside an unreachable node. Each loses a write if it skips that node.

use std::collections::BTreeSet;

/// A set of the replicas A, B and C, with one bit for each.
type Replicas = u8;
const A: Replicas = 1;
const B: Replicas = 2;
const C: Replicas = 4;
const QUORUM: u32 = 2;

fn reachable<S: Copy + Ord>(first: S, steps: impl Fn(S, &mut Vec<S>)) -> BTreeSet<S> {
    let (mut seen, mut next) = (BTreeSet::new(), vec![first]);
    while let Some(state) = next.pop() {
        if seen.insert(state) {
            steps(state, &mut next);
        }
    }
    seen
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Disk {
    Original,
    Emptied,
    /// The coordinator knows of the new disk, or its request has timed out.
    Announced,
    Refilled,
}

/// A node that is neither an owner nor a fallback coordinates a touch, while A loses its disk. Returns whether the touch can
/// succeed and be on less than a quorum after the refill.
fn refill_loses_touch(compares_when: Disk) -> bool {
    let first: (Disk, Replicas, Replicas) = (Disk::Original, 0, 0);
    let states = reachable(first, |(disk, stored, counted), next| {
        next.extend([A, B, C].map(|replica| (disk, stored | replica, counted | replica)));
        match disk {
            Disk::Original => next.push((Disk::Emptied, stored & !A, counted)),
            Disk::Emptied => {
                let has_succeeded = counted.count_ones() >= QUORUM;
                next.push((
                    Disk::Announced,
                    stored,
                    if has_succeeded { counted } else { counted & !A },
                ));
            }
            Disk::Announced | Disk::Refilled => {}
        }
        if disk == compares_when {
            next.push((Disk::Refilled, if stored == 0 { 0 } else { stored | A }, counted));
        }
    });
    states.into_iter().any(|(disk, stored, counted)| {
        disk == Disk::Refilled && counted.count_ones() >= QUORUM && stored.count_ones() < QUORUM
    })
}

/// Models lowering the replication factor so that only replica A remains. Each `awaited` replica first stops accepting puts, and
/// A then copies its data. Returns whether A can still lack a put that was acknowledged at `ONE`.
fn factor_change_loses_put(awaited: Replicas) -> bool {
    let first: (Replicas, Replicas) = (0, 0);
    let states = reachable(first, |(stored, sealed), next| {
        for replica in [A, B, C].into_iter().filter(|replica| sealed & replica == 0) {
            next.push((stored | replica, sealed));
            next.push((if stored & replica == 0 { stored } else { stored | A }, sealed | replica));
        }
    });
    states.into_iter().any(|(stored, sealed)| sealed == awaited && stored != 0 && stored & A == 0)
}

#[test]
fn a_refill_must_wait_for_a_coordinator_that_owns_nothing() {
    assert!(refill_loses_touch(Disk::Emptied));
    assert!(!refill_loses_touch(Disk::Announced));
}

#[test]
fn a_factor_change_must_wait_for_an_owner_that_leaves() {
    assert!(factor_change_loses_put(A | B));
    assert!(!factor_change_loses_put(A | B | C));
}
