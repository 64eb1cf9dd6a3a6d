//! The server lifecycle, with autoscalers that crash, lag or use stale topologies.

use std::collections::BTreeMap;

use atoll_prng::Prng;

use super::*;
use crate::ids::DirectoryId;
use crate::scale::{Rules, SERVER, Signals};
use crate::topology::{Addresses, DirectoryVersion, TopologyFile};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn eu() -> Name {
    name("eu")
}

fn at(minutes: u64) -> WallTime {
    WallTime::from_micros(0).after(Duration::from_mins(minutes))
}

fn scale(edit: ScaleEdit) -> Edit {
    Edit::Scale { dc: eu(), edit }
}

/// A datacenter with autoscaling rules, and one requested server in each of `racks`.
fn with_orders(racks: &[&str]) -> Topology {
    let text = include_str!("../../../../../../topology/single-dc.toml");
    let founders = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let racks = racks.iter().map(|rack| name(rack)).collect();
    let order = ScaleEdit::Order { seen: 0, racks, at: at(0), why: "busy".to_owned() };
    let rules = scale(ScaleEdit::Rules(Rules::default()));
    founders.after(&[rules, scale(order)]).unwrap()
}

fn provided(request: u64) -> Provided {
    let node = name(&format!("eu-s{request}"));
    Provided { request, node, address: format!("10.0.1.{request}:7411"), is_ending: false }
}

/// Makes all changes that are due.
fn advance(topology: &Topology, reported: Option<&[Provided]>, now: WallTime) -> Topology {
    let changes = due_changes(topology, &eu(), reported, now);
    changes.iter().fold(topology.clone(), |topology, change| topology.after(change).unwrap())
}

/// Completes all pending moves.
fn settled(topology: Topology) -> Topology {
    let places: Vec<_> = topology.moves().map(|(place, _)| place).collect();
    if places.is_empty() {
        return topology;
    }
    let joint = topology.after(&[Edit::Join(places)]).unwrap();
    let since = joint.moves().filter_map(|(place, next)| Some((place, next.joint()?))).collect();
    joint.after(&[Edit::Settle(since)]).unwrap()
}

fn stages(topology: &Topology) -> Vec<Stage> {
    let agreed = topology.scaling().of(&eu()).unwrap();
    agreed.servers.iter().map(|server| server.stage).collect()
}

#[test]
fn a_server_joins_and_leaves_with_its_data() {
    let ordered = with_orders(&["a"]);
    assert_eq!(due_changes(&ordered, &eu(), None, at(1)), Vec::<Vec<Edit>>::new());
    let reported = [provided(1)];
    let joined = advance(&ordered, Some(&reported), at(1));
    let (index, node) = joined.node_by_name(&name("eu-s1")).unwrap();
    assert_eq!((node.rack.as_str(), node.capacity), ("a", 100));
    assert_eq!(stages(&joined), [Stage::Joined(index)]);
    let joined = settled(joined);
    let leave = ScaleEdit::Leave { requests: vec![1], at: at(2), why: "quiet".to_owned() };
    let weigh = Edit::Weigh { node: name("eu-s1"), capacity: 0 };
    let leaving = joined.after(&[weigh, scale(leave)]).unwrap();
    assert_eq!(advance(&leaving, Some(&reported), at(99)), leaving, "it still has data");
    let gone = advance(&settled(leaving), Some(&reported), at(3));
    assert!(!gone.has(index) && stages(&gone) == [Stage::Unwanted]);
    assert_eq!(advance(&gone, None, at(99)), gone, "its provider does not answer");
    assert_eq!(stages(&advance(&gone, Some(&[]), at(4))), []);
}

#[test]
fn a_server_that_leaves_counts_as_demand_and_not_as_capacity() {
    let joined = settled(advance(&with_orders(&["a"]), Some(&[provided(1)]), at(1)));
    let leaving = joined.after(&[Edit::Weigh { node: name("eu-s1"), capacity: 0 }]).unwrap();
    let seen = |topology: &Topology| {
        let busy = Signals { processors: 200, ..Signals::default() };
        let reported = topology.node_indices().map(|node| (node, busy)).collect();
        let (dc, _) = topology.dc_by_name(&eu()).unwrap();
        let group = topology.scaling_group(dc, topology.scaling().of(&eu()).unwrap(), &reported, 3);
        (group.demand(), group.capacity())
    };
    assert_eq!(seen(&joined), (Some(800), 4 * SERVER));
    assert_eq!(seen(&leaving), (Some(800), 3 * SERVER));
    assert_eq!(seen(&settled(leaving)), (Some(800), 3 * SERVER));
}

/// A dead node can stall the moves of its datacenter indefinitely.
#[test]
fn only_moves_in_the_same_datacenter_block_a_scale_in() {
    let text = include_str!("../../../../../../topology/three-dcs.toml");
    let founders = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let is_blocked = |dc| {
        let add = Edit::Add {
            node: name("new"),
            dc: name(dc),
            rack: name("a"),
            address: "new:1".to_owned(),
            capacity: 100,
        };
        let moving = founders.after(&[add]).unwrap();
        let (dc, _) = moving.dc_by_name(&eu()).unwrap();
        moving
            .scaling_group(dc, &DcScaling::new(Rules::default()), &BTreeMap::new(), 3)
            .unrest
            .is_some()
    };
    assert_eq!(["eu", "us"].map(is_blocked), [true, false]);
}

#[test]
fn a_server_that_is_taken_back_hands_its_data_over_first() {
    let ordered = with_orders(&["a", "b"]);
    let joined = settled(advance(&ordered, Some(&[provided(1)]), at(1)));
    let ends = |request| Provided { is_ending: true, ..provided(request) };
    let reported = [ends(1), ends(2)];
    let leaving = advance(&joined, Some(&reported), at(2));
    let (index, _) = joined.node_by_name(&name("eu-s1")).unwrap();
    assert_eq!(stages(&leaving), [Stage::Leaving(index), Stage::Unwanted]);
    assert!(leaving.has(index) && leaving.holds_data(index));
    let gone = advance(&settled(leaving), Some(&reported), at(3));
    assert!(!gone.has(index) && stages(&gone) == [Stage::Unwanted; 2]);
}

#[test]
fn a_server_whose_data_an_operator_has_taken_away_ends() {
    let joined = settled(advance(&with_orders(&["a"]), Some(&[provided(1)]), at(1)));
    let emptied = joined.after(&[Edit::Weigh { node: name("eu-s1"), capacity: 0 }]).unwrap();
    assert_eq!(advance(&emptied, Some(&[provided(1)]), at(2)), emptied, "it still has data");
    let gone = advance(&settled(emptied), Some(&[provided(1)]), at(3));
    assert!(gone.node_by_name(&name("eu-s1")).is_none() && stages(&gone) == [Stage::Unwanted]);
}

#[test]
fn a_server_that_leaves_loses_a_share_that_an_operator_gives_back() {
    let reported = [provided(1)];
    let joined = settled(advance(&with_orders(&["a"]), Some(&reported), at(1)));
    let leave = ScaleEdit::Leave { requests: vec![1], at: at(2), why: "quiet".to_owned() };
    let weigh = |capacity| Edit::Weigh { node: name("eu-s1"), capacity };
    let leaving = joined.after(&[weigh(0), scale(leave)]).unwrap();
    for edit in [Edit::Revert { to: joined.epoch() }, weigh(50)] {
        let given_back = settled(leaving.after(&[edit]).unwrap());
        let drained = settled(advance(&given_back, Some(&reported), at(3)));
        assert_eq!(stages(&advance(&drained, Some(&reported), at(4))), [Stage::Unwanted]);
    }
}

#[test]
fn a_failed_order_delays_the_next_and_pauses_nothing() {
    let agreed = |topology: &Topology| topology.scaling().of(&eu()).unwrap().clone();
    let mut topology = with_orders(&["a", "b", "c"]);
    assert_eq!(agreed(&topology).failed_orders(), 0);
    for (failures, minutes) in (1..).zip([1, 2, 4, 8, 15, 15]) {
        topology = advance(&topology, None, at(1_000));
        let after = agreed(&topology);
        assert_eq!((after.order_delay().as_secs() / 60, &after.paused), (minutes, &None));
        assert_eq!(after.has_too_many_unwanted(1), failures * 3 >= 10);
        let (racks, why) = (["a", "b", "c"].map(name).into(), String::new());
        let order = ScaleEdit::Order { seen: after.ordered, racks, at: at(0), why };
        topology = topology.after(&[scale(order)]).unwrap();
        assert_eq!(agreed(&topology).failed_orders(), failures);
    }
}

#[test]
fn only_the_pause_of_an_operator_lasts() {
    let give_up = |request| scale(ScaleEdit::GiveUp { request, at: at(1), why: String::new() });
    let is_paused = |topology: &Topology| topology.scaling().of(&eu()).unwrap().paused.is_some();
    let by_operator = vec![scale(ScaleEdit::Pause("maintenance".to_owned()))];
    for (edits, lasts) in [(by_operator, true), ([1, 2, 3].map(give_up).into(), false)] {
        let paused = with_orders(&["a", "b", "c"]).after(&edits).unwrap();
        assert!(is_paused(&paused));
        assert_eq!(is_paused(&advance(&paused, None, at(1_000))), lasts);
    }
}

#[test]
fn servers_that_do_not_run_in_time_are_given_up() {
    let ordered = with_orders(&["a", "b"]);
    let reported = [provided(2)];
    let late = advance(&ordered, Some(&reported), at(10));
    let (index, _) = late.node_by_name(&name("eu-s2")).unwrap();
    assert_eq!(stages(&late), [Stage::Unwanted, Stage::Joined(index)]);
    // The machine started, but its node never did.
    let silent = advance(&late, Some(&reported), at(20));
    assert_eq!(stages(&silent), [Stage::Leaving(index)], "the first one has ended");
    assert!(!silent.holds_data(index), "nothing was copied yet");
    let given_up = advance(&silent, Some(&reported), at(21));
    assert!(!given_up.has(index) && stages(&given_up) == [Stage::Unwanted]);
    assert_eq!(given_up.scaling().of(&eu()).unwrap().failed_orders(), 1);
    let id = DirectoryId(7);
    let directory = DirectoryVersion { id, generation: 0 };
    let started = late.after(&[Edit::Directories(vec![(index, directory)])]).unwrap();
    assert_eq!(stages(&advance(&started, Some(&reported), at(20))), [Stage::Joined(index)]);
}

/// A mock provider that executes requests from any node, in any order.
#[derive(Default)]
struct Machines(BTreeMap<u64, Provided>);

impl Machines {
    /// Executes the request of an autoscaler that has `topology`. The response may be lost.
    fn apply(&mut self, topology: &Topology) -> Vec<Provided> {
        let agreed = topology.scaling().of(&eu()).unwrap();
        for server in &agreed.servers {
            match server.stage {
                Stage::Unwanted => drop(self.0.remove(&server.request)),
                _ => _ = self.0.entry(server.request).or_insert_with(|| provided(server.request)),
            }
        }
        // Remove machines that a stale autoscaler requested again after their termination.
        let is_known = |request| agreed.servers.iter().any(|server| server.request == request);
        self.0.retain(|request, _| *request > agreed.ordered || is_known(*request));
        self.0.values().cloned().collect()
    }
}

/// Simulates the start of a random 80% of the added nodes, by recording their data directories.
fn started(topology: Topology, prng: &mut Prng) -> Topology {
    let agreed = topology.scaling().of(&eu()).unwrap().clone();
    let nodes = agreed.servers.iter().filter_map(|server| server.stage.node());
    let new = nodes.filter(|node| topology.has(*node) && prng.per_mille(800));
    let directory = |node: NodeIndex| {
        (node, DirectoryVersion { id: DirectoryId(u64::from(node.0)), generation: 0 })
    };
    topology.after(&[Edit::Directories(new.map(directory).collect())]).unwrap()
}

/// Autoscalers crash between any two steps, and others repeat their steps from stale topologies.
#[test]
#[ignore = "slow"]
fn no_machine_with_data_ends_and_none_is_forgotten_when_scalers_die() {
    for seed in 0..200 {
        let mut prng = Prng::stream(seed, "scalers");
        let mut known = vec![with_orders(&["a", "b", "a"])];
        let mut machines = Machines::default();
        for minute in 1..60 {
            let newest = known.last().unwrap().clone();
            let back = if prng.per_mille(300) { prng.below(known.len() as u64) } else { 0 };
            let seen = &known[known.len() - 1 - usize::try_from(back).unwrap()];
            let reported = machines.apply(seen);
            let reported = prng.per_mille(700).then_some(reported.as_slice());
            // The voters accept only what was planned with the newest topology.
            let mut next = newest.clone();
            if back == 0 {
                for change in due_changes(&newest, &eu(), reported, at(minute)) {
                    if prng.per_mille(800) {
                        next = next.after(&change).unwrap();
                    }
                }
            }
            if prng.per_mille(500) {
                next = settled(next);
            }
            next = started(next, &mut prng);
            let joined = next.scaling().of(&eu()).unwrap().servers.iter().find_map(|server| {
                let Stage::Joined(node) = server.stage else { return None };
                prng.per_mille(200).then_some((server.request, node))
            });
            if let Some((request, node)) = joined {
                let node = next.node(node).unwrap().name.clone();
                let leave = ScaleEdit::Leave {
                    requests: vec![request],
                    at: at(minute),
                    why: "quiet".to_owned(),
                };
                next = next.after(&[Edit::Weigh { node, capacity: 0 }, scale(leave)]).unwrap();
            }
            for holder in next.holders().filter_map(|index| next.node(index)) {
                let is_founder = !holder.name.as_str().starts_with("eu-s");
                let runs = machines.0.values().any(|machine| machine.node == holder.name);
                assert!(is_founder || runs, "seed {seed}: {} has data and has ended", holder.name);
            }
            known.push(next);
        }
        let last = known.last().unwrap();
        let (mut topology, mut minute) = (last.clone(), 60);
        while !stages(&topology).iter().all(|stage| matches!(stage, Stage::Joined(_))) {
            let reported = machines.apply(&topology);
            topology = settled(advance(&topology, Some(&reported), at(minute)));
            minute += 1;
            assert!(minute < 100, "seed {seed}: {:?}", stages(&topology));
        }
        machines.apply(&topology);
        assert_eq!(machines.0.len(), stages(&topology).len(), "seed {seed}: one was forgotten");
    }
}
