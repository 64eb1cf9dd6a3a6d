//! The server lifecycle, and the idempotence of its edits.

use std::time::Duration;

use super::*;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn at(seconds: u64) -> WallTime {
    WallTime::default().after(Duration::from_secs(seconds))
}

fn order(seen: u64, racks: &[&str]) -> ScaleEdit {
    let racks = racks.iter().map(|rack| name(rack)).collect();
    ScaleEdit::Order { seen, racks, at: at(1), why: "busy".to_owned() }
}

/// The stages after `edits`; a node called `n7` is number 7.
fn after(edits: &[ScaleEdit]) -> DcScaling {
    let mut dc = DcScaling::new(Rules::default());
    let node_called = |name: &Name| name.as_str().strip_prefix('n')?.parse().ok().map(NodeIndex);
    edits.iter().for_each(|edit| dc.make(edit, node_called));
    assert!(Scaling { dcs: VecMap::from([(name("eu"), dc.clone())]) }.is_legal());
    dc
}

fn stages(dc: &DcScaling) -> Vec<(u64, Stage)> {
    dc.servers.iter().map(|server| (server.request, server.stage)).collect()
}

#[test]
fn an_order_that_was_overtaken_by_another_one_counts_for_nothing() {
    let dc = after(&[order(0, &["a", "b"]), order(0, &["a", "b"]), order(2, &["c"])]);
    assert_eq!(stages(&dc), [(1, Stage::Ordered), (2, Stage::Ordered), (3, Stage::Ordered)]);
    assert_eq!(dc.events.len(), 2);
}

#[test]
fn a_server_only_advances() {
    let join = |node| ScaleEdit::Join { request: 1, node: name(node), at: at(2) };
    let leave = ScaleEdit::Leave { requests: vec![1, 9], at: at(3), why: "quiet".to_owned() };
    let release = ScaleEdit::Release { request: 1, at: at(4) };
    let forget = ScaleEdit::Forget { request: 1 };
    let all = [order(0, &["a"]), join("n4"), leave.clone(), release.clone(), forget.clone()];
    let stage_after = |edits: &[ScaleEdit]| stages(&after(edits)).first().map(|server| server.1);
    assert_eq!(stage_after(&all[..2]), Some(Stage::Joined(NodeIndex(4))));
    assert_eq!(stage_after(&all[..3]), Some(Stage::Leaving(NodeIndex(4))));
    assert_eq!(stage_after(&all[..4]), Some(Stage::Unwanted));
    assert_eq!(stage_after(&all), None);
    // A node with a stale topology repeats earlier edits.
    for old in [join("n5"), leave, order(0, &["a"])] {
        let late = [&all[..4], std::slice::from_ref(&old)].concat();
        assert_eq!(stages(&after(&late)), [(1, Stage::Unwanted)], "{old:?}");
    }
    let early = [order(0, &["a"]), forget];
    assert_eq!(stage_after(&early), Some(Stage::Ordered), "it has not ended");
}

#[test]
fn three_servers_that_never_join_are_enough() {
    let give_up = |request| ScaleEdit::GiveUp { request, at: at(9), why: "late".to_owned() };
    let join = ScaleEdit::Join { request: 2, node: name("n4"), at: at(2) };
    let ordered = order(0, &["a", "a", "a", "a", "a"]);
    let twice = [ordered, give_up(1), give_up(1), join, give_up(3), give_up(4)];
    let dc = after(&twice);
    assert_eq!((dc.failures, dc.paused), (2, None), "one has joined in between");
    let dc = after(&[&twice[..], &[give_up(5)]].concat());
    assert!(dc.paused.is_some_and(|why| why.starts_with("3 servers")));
    let dc = after(&[&twice[..], &[give_up(5), ScaleEdit::Resume]].concat());
    assert_eq!((dc.failures, dc.paused), (0, None));
}

#[test]
fn a_later_announcement_for_the_same_time_counts() {
    let peak = |from, demand| Peak { from: at(from), to: at(from + 60), demand };
    let edits = [peak(100, 1), peak(300, 2), peak(100, 3)].map(ScaleEdit::Announce);
    let dc = after(&edits);
    assert_eq!(dc.peaks, [peak(100, 3), peak(300, 2)]);
    let withdrawn = [&edits[..], &[ScaleEdit::Withdraw]].concat();
    assert_eq!(after(&withdrawn).peaks, []);
}
