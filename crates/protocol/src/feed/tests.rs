//! Positions, passes, expiry and the stored form of cursors.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::peer::{List, Revision};
use super::*;
use crate::directory::Progress;
use crate::ids::{DcIndex, DirectoryId, Epoch, KeyspaceId, Name, NodeIndex};
use crate::quorum::Level;
use crate::time::WallTime;
use crate::topology::ClusterVersion;

const MINUTE: Duration = Duration::from_secs(60);

fn position(starts: u64, sequence: u64) -> Position {
    Position {
        generation: 0,
        progress: Progress { directory: DirectoryId(7), starts, boot: starts, sequence },
    }
}

/// Builds the reply of a node whose last write is `sequence`. Each changed key is given as (key, sequence number, digest).
fn list(sequence: u64, keys: &[(&'static str, u64, u64)], next: Option<&'static str>) -> List {
    List {
        position: position(1, sequence),
        since: 0,
        entries: keys
            .iter()
            .map(|&(key, sequence, digest)| (key.into(), Revision { sequence, digest }))
            .collect(),
        next: next.map(Bytes::from),
        examined: 0,
        clock: 0,
        purge_after: MINUTE,
        keep_deletions: Duration::ZERO,
    }
}

fn by_node(lists: impl IntoIterator<Item = List>) -> BTreeMap<NodeIndex, List> {
    (0..).map(NodeIndex).zip(lists).collect()
}

fn scope(keyspace: u64, level: Level, dc: u8) -> Scope {
    let request = ReadFeed::new(Name::new("mail").unwrap(), FeedStart::Now);
    Scope::new(&request, KeyspaceId(keyspace), level, DcIndex(dc))
}

fn stamp() -> Stamp {
    Stamp::new(
        WallTime::from_micros(1),
        Epoch(1),
        MINUTE,
        &[Clock::new(1, 0)],
        Duration::from_secs(1),
    )
}

fn note_page(cursor: &mut Cursor, sequences: &[u64], dcs: u8) {
    let lists = by_node(sequences.iter().map(|sequence| list(*sequence, &[], None)));
    cursor.note_page(&lists, &(0..dcs).map(DcIndex).collect(), stamp());
}

/// A cursor within its second pass.
fn sample() -> Cursor {
    let mut cursor = Cursor::new(scope(1, Level::LocalQuorum, 0));
    note_page(&mut cursor, &[1, 2, 3], 2);
    cursor.advance(None);
    note_page(&mut cursor, &[10, 20, 30], 2);
    cursor.hold(NodeIndex(1), 15);
    assert_eq!(cursor.advance(Some("m".into())), None);
    cursor
}

#[test]
fn a_position_does_not_outlast_the_writes_below_it() {
    let old = position(3, 100);
    assert_eq!(old.resolve(&position(3, 40)), 100);
    assert_eq!(old.resolve(&position(4, 120)), 100);
    assert_eq!(old.resolve(&position(4, 90)), 90, "a crash lost ten writes");
    assert_eq!(old.resolve(&position(5, 120)), 0, "the start in between is unknown");
    assert_eq!(old.resolve(&position(2, 120)), 0, "an older copy of the directory");
    assert_eq!(old.resolve(&Position { generation: 1, ..old }), 0);
    for progress in [
        Progress { directory: DirectoryId(8), ..old.progress },
        Progress { boot: 9, ..old.progress },
    ] {
        assert_eq!(old.resolve(&Position { progress, ..old }), 0);
    }
}

#[test]
fn positions_advance_to_the_start_of_a_pass_for_nodes_that_answered_throughout() {
    let mut cursor = sample();
    note_page(&mut cursor, &[11, 21], 1);
    cursor.hold(NodeIndex(0), 11);
    assert_eq!(cursor.advance(None), Some(BTreeSet::from([DcIndex(0)])));
    let nodes = [0, 1, 2].map(NodeIndex);
    assert_eq!(nodes.map(|node| cursor.position(node).unwrap().progress.sequence), [10, 14, 3]);
    assert_eq!(nodes.map(|node| cursor.is_current(node)), [true, false, false]);
}

#[test]
fn a_page_ends_with_the_shortest_list_and_includes_writes_during_the_pass() {
    let lists =
        by_node([list(5, &[("a", 9, 1), ("d", 2, 1)], None), list(5, &[("b", 3, 1)], Some("c"))]);
    let (candidates, next) = merge(&lists, 9);
    assert_eq!(
        candidates.into_iter().map(|candidate| candidate.key).collect::<Vec<_>>(),
        ["a", "b"]
    );
    assert_eq!(next.unwrap(), "c");
    assert_eq!(merge(&lists, 1).1.unwrap(), "b");
}

#[test]
fn a_key_is_skipped_only_if_a_quorum_had_its_record_before() {
    let step = |listed: &[u64], others: &[(u64, u64)]| {
        let lists = by_node(listed.iter().map(|digest| list(9, &[("a", 6, *digest)], None)));
        let mut candidate = merge(&lists, 1).0.remove(0);
        for (node, &(sequence, digest)) in [2, 1].into_iter().zip(others) {
            candidate.note(NodeIndex(node), Revision { sequence, digest }, 5);
        }
        candidate.step(|counts| (0..3).filter(|node| counts(NodeIndex(*node))).count() >= 2)
    };
    assert_eq!(step(&[7], &[(5, 7), (1, 7)]), Step::Skip);
    assert_eq!(step(&[7], &[(5, 7), (1, 8)]), Step::Fetch(7));
    assert_eq!(step(&[7], &[(5, 7), (6, 7)]), Step::Fetch(7));
    assert_eq!(step(&[7, 7], &[]), Step::Fetch(7));
    assert_eq!(step(&[7], &[(5, 8), (1, 8)]), Step::Reconcile);
    assert_eq!(step(&[7, 7, 8], &[]), Step::Reconcile);
}

#[test]
fn a_cursor_expires_by_the_shortest_retention_since_its_stamp() {
    let cursor = sample();
    assert!(cursor.check_age(MINUTE / 2, MINUTE).is_ok());
    assert!(cursor.check_age(MINUTE / 2, MINUTE / 3).is_err());
    assert!(cursor.check_age(MINUTE, MINUTE * 9).is_err());
    let clocks = [Clock::new(2, 5), Clock::new(1, 99_000_000_000)];
    assert_eq!(stamp().monotonic_age(&clocks), Some(Duration::from_secs(101)));
    assert_eq!(stamp().monotonic_age(&clocks[..1]), None);
}

#[test]
fn damaged_and_foreign_cursors_are_refused() {
    let bytes = sample().encode().unwrap();
    let own = scope(1, Level::LocalQuorum, 0);
    for at in 0..bytes.len() {
        let mut flipped = bytes.to_vec();
        flipped[at] ^= 1;
        assert_eq!(Cursor::decode(&flipped, own), Err(CursorError::Damaged));
        assert_eq!(Cursor::decode(&bytes[..at], own), Err(CursorError::Damaged));
    }
    assert_eq!(
        Cursor::decode(&bytes, scope(2, Level::LocalQuorum, 0)),
        Err(CursorError::OtherKeyspace)
    );
    assert_eq!(Cursor::decode(&bytes, scope(1, Level::Quorum, 0)), Err(CursorError::OtherFeed));
    assert_eq!(
        Cursor::decode(&bytes, scope(1, Level::LocalQuorum, 1)),
        Err(CursorError::OtherDatacenter)
    );
    assert_eq!(scope(1, Level::Quorum, 0), scope(1, Level::Quorum, 1));
}

#[test]
fn a_stored_cursor_of_version_1_is_read() {
    let stored = sample().encode().unwrap();
    assert_eq!(format!("{stored:x}\n"), include_str!("cursor-1.hex"));
    assert_eq!(Cursor::decode(&stored, scope(1, Level::LocalQuorum, 0)), Ok(sample()));
}

/// The cursor of `sample` after one more page, in which node 0 lists a concurrent write and node 2 does not answer.
fn continued(version: ClusterVersion) -> Cursor {
    let mut cursor = sample();
    let lists = by_node([list(11, &[("n", 12, 1)], None), list(20, &[], None)]);
    cursor.note_page(&lists, &BTreeSet::new(), stamp());
    cursor.advance(None);
    cursor.note_latest(&sample(), &lists, version);
    cursor
}

#[test]
fn a_cursor_keeps_the_latest_positions_once_the_upgrade_is_finalized() {
    assert!(continued(ClusterVersion::V2).encode().unwrap().starts_with(b"F\x01"));
    let stored = continued(ClusterVersion::V3).encode().unwrap();
    let cursor = Cursor::decode(&stored, scope(1, Level::LocalQuorum, 0)).unwrap();
    let latest = [0, 1, 2].map(|node| cursor.latest(NodeIndex(node)).unwrap().progress.sequence);
    assert_eq!(latest, [12, 20, 30]);
    assert_eq!(format!("{stored:x}\n"), include_str!("cursor-2.hex"));
}

fn history(mode: SyncMode, starts: impl IntoIterator<Item = (u64, u64)>) -> StartHistory {
    let mut history = StartHistory::default();
    for (starts, sequence) in starts {
        history.push(position(starts, sequence).progress, mode);
    }
    history
}

#[test]
fn the_history_of_starts_tells_a_rollback_from_crashes_and_refills() {
    use Continuity::{Doubtful, Intact, RolledBack};
    // Start 3 is missing from the history, as if it had run an older release that does not record starts.
    let starts = [(1, 0), (2, 50), (4, 70), (5, 90)];
    let current = position(5, 90);
    let check = |mode, seen: Position, generation| {
        let (history, current) = (history(mode, starts), Position { generation, ..current });
        (history.continuity(&seen, &current), history.resolve(&seen, &current))
    };
    let foreign = |starts| Position {
        progress: Progress { boot: 99, ..position(starts, 60).progress },
        ..current
    };
    for (starts, sequence, resolved) in [(1, 50, 50), (2, 60, 0), (3, 70, 70), (5, 95, 95)] {
        assert_eq!(check(SyncMode::Always, position(starts, sequence), 0), (Intact, resolved));
        assert_eq!(check(SyncMode::Always, position(starts, sequence), 1), (Intact, 0));
    }
    for seen in [foreign(4), foreign(5), foreign(6)] {
        assert_eq!(check(SyncMode::Periodic, seen, 0), (RolledBack, 0));
        assert_eq!(check(SyncMode::Periodic, seen, 1), (Doubtful, 0));
    }
    assert_eq!(check(SyncMode::Always, position(1, 51), 0), (RolledBack, 50), "a snapshot");
    assert_eq!(check(SyncMode::Periodic, position(1, 51), 0), (Doubtful, 50), "a power loss");
    let mut wiped = foreign(6);
    wiped.progress.directory = DirectoryId(8);
    assert_eq!(check(SyncMode::Always, wiped, 1), (Intact, 0));
}

#[test]
fn a_forgotten_start_is_doubtful() {
    let last = history::STARTS_MAX as u64 + 1;
    let history = history(SyncMode::Always, (1..=last).map(|starts| (starts, 9)));
    let found = [1, 2].map(|starts| history.continuity(&position(starts, 9), &position(last, 9)));
    assert_eq!(found, [Continuity::Doubtful, Continuity::Intact]);
}

#[test]
fn a_stored_history_of_starts_is_read() {
    let mut stored = [1, 7, 2, 2, 50].map(u64::to_le_bytes).concat();
    stored.extend([1, 0, 0, 0]);
    let decoded: StartHistory = crate::codec::decode(&stored).unwrap();
    assert_eq!(decoded, history(SyncMode::Periodic, [(2, 50)]));
}
