//! Orders each *row* of a placement table: the list of one partition's replicas.
//!
//! This is the last step of `assign`. Routing prefers a row's first replica by default, so first positions must be balanced like
//! the load. Reordering moves no data.
//!
//! 1. Remaining nodes keep their positions, and new nodes replace departed ones in hash order. A new row is entirely in hash
//!    order.
//! 2. Send one unit of flow row → member → sink, at most ⌈load / RF⌉ per node. The current first member costs 0 and the others 1,
//!    which minimizes changes. The chosen node moves to the front; the others keep their order. Under
//!    [`Rule::FewestChanges`], all members cost 0 in a row that changes anyway.
//!
//! Invariants
//! - A row keeps its members.
//! - A node is first in at most ⌈load / RF⌉ rows. That is always possible: 1/RF of every row to each member is a
//!   fractional solution.

#![expect(clippy::indexing_slicing, reason = "members are positions below the node count")]

use super::draft::{Draft, Rule};
use super::flow::{Flow, Member, Rank};
use crate::token::Partition;

/// Orders the replicas of each partition. `rows` has one list per partition, initially in hash order.
pub(super) fn order(draft: &Draft, rows: &mut [Vec<Member>], rule: Rule) {
    for (partition, row) in (0..).map(Partition).zip(rows.iter_mut()) {
        *row = arrange(draft.previous_row(partition), row);
    }
    if draft.replication_factor() > 1 {
        spread_first_places(draft, rows, rule);
    }
}

fn arrange(previous: &[Option<Member>], members: &[Member]) -> Vec<Member> {
    let mut newcomers = members.iter().copied().filter(|&m| !previous.contains(&Some(m)));
    let mut row = Vec::with_capacity(members.len());
    for place in previous {
        let stays = place.filter(|member| members.contains(member));
        row.extend(stays.or_else(|| newcomers.next()));
    }
    row.extend(newcomers);
    debug_assert_eq!(row.len(), members.len(), "a member is a survivor or a newcomer");
    row
}

fn spread_first_places(draft: &Draft, rows: &mut [Vec<Member>], rule: Rule) {
    let mut loads = vec![0; draft.node_count()];
    for &member in rows.iter().flatten() {
        loads[member] += 1;
    }
    let quotas = loads.into_iter().map(|load| draft.first_places_max(load)).collect();
    let mut flow = Flow::new(rows.len(), 1, quotas);
    for (partition, (row, members)) in draft.partitions().iter().zip(rows.iter().enumerate()) {
        let previous = draft.previous_row(partition).iter().copied();
        let all_free =
            rule == Rule::FewestChanges && previous.ne(members.iter().copied().map(Some));
        for (place, &member) in members.iter().enumerate() {
            if place == 0 || all_free {
                flow.offer_free(row, member);
            } else {
                flow.offer(row, member);
            }
        }
    }
    let firsts = flow.solve(|row, member| place_of(&rows[row], member) as Rank);
    assert!(firsts.is_some(), "the quotas leave a first member for every row");
    for (row, first) in rows.iter_mut().zip(firsts.into_iter().flatten()) {
        let place = place_of(row, first[0]);
        row[..=place].rotate_right(1);
    }
}

fn place_of(row: &[Member], member: Member) -> usize {
    row.iter().take_while(|&&other| other != member).count()
}
