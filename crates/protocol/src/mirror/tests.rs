//! Tests a mirror's staleness bound, the expiry of its values, its size limit and reloading.

use super::*;
use crate::feed::Mark;
use crate::ids::{Incarnation, KeyspaceId};
use crate::version::{Dot, Timestamp};

const SECOND: Duration = Duration::from_secs(1);

/// The size of a key of one byte with the value of [`value`].
const KEY_BYTES: usize = 2 * OVERHEAD_BYTES + 2;

fn at(seconds: u32) -> MonoTime {
    MonoTime::ZERO.after(SECOND * seconds)
}

fn wall(seconds: u32) -> WallTime {
    WallTime::default().after(SECOND * seconds)
}

fn deleted(key: &'static str) -> FeedState {
    FeedState { key: key.into(), ..FeedState::default() }
}

fn value(key: &'static str, expires_at: Option<WallTime>) -> FeedState {
    let dot = Dot { incarnation: Incarnation(1), counter: 1 };
    let cell = CellMeta { length: 1, dot, timestamp: Timestamp(1), expires_at };
    FeedState { values: vec![(cell, "v".into())], ..deleted(key) }
}

fn partial(states: &[FeedState]) -> FeedPage {
    FeedPage { states: states.to_vec(), ..FeedPage::new(KeyspaceId(1), "cursor".into(), wall(100)) }
}

fn last(states: &[FeedState]) -> FeedPage {
    FeedPage { mark: Some(Mark::new(wall(100), Vec::new())), ..partial(states) }
}

fn loaded(bytes_max: usize, states: &[FeedState]) -> Mirror {
    let mut mirror = Mirror::new(bytes_max);
    mirror.on_page(last(states), at(0), at(0)).unwrap();
    mirror
}

fn keys(mirror: &Mirror, now: MonoTime) -> Vec<Bytes> {
    mirror.view(now, Duration::MAX).unwrap().states().map(|state| state.key).collect()
}

#[test]
fn age_counts_from_the_first_request_of_the_last_complete_pass() {
    let mut mirror = Mirror::new(usize::MAX);
    mirror.on_page(partial(&[value("a", None)]), at(1), at(4)).unwrap();
    assert!(mirror.view(at(4), Duration::MAX).is_none());
    mirror.on_page(last(&[]), at(5), at(6)).unwrap();
    // The pass began at second 1 and may have missed later writes, so at second 6 the copy is 5 s old.
    assert!(mirror.view(at(6), SECOND * 3).is_none());
    assert!(mirror.view(at(6), SECOND * 5).is_some());
    mirror.on_page(partial(&[]), at(7), at(8)).unwrap();
    assert_eq!(mirror.age(at(8)), SECOND * 7);
    mirror.on_page(last(&[]), at(8), at(9)).unwrap();
    assert_eq!(mirror.age(at(9)), SECOND * 2);
}

#[test]
fn polls_keep_an_idle_mirror_within_its_bound() {
    let bound = SECOND * 9;
    let mut mirror = loaded(0, &[]);
    let mut sent = at(0);
    for _ in 0..10 {
        let wait = mirror.wait(sent, bound);
        assert!((SECOND..=bound / 3).contains(&wait));
        let now = sent.after(wait + SECOND);
        assert!(mirror.view(now, bound).is_some());
        mirror.on_page(last(&[]), sent, now).unwrap();
        sent = now;
    }
    assert_eq!(mirror.wait(sent.after(bound), bound), Duration::ZERO);
    assert_eq!(loaded(0, &[]).wait(at(0), Duration::ZERO), WAIT_MIN);
    assert_eq!(loaded(0, &[]).wait(at(0), Duration::MAX), WAIT_MAX);
}

#[test]
fn a_reload_replaces_the_copy_at_once() {
    let mut mirror = loaded(usize::MAX, &[value("a", None)]);
    mirror.on_page(partial(&[]), at(1), at(1)).unwrap();
    mirror.reload();
    assert_eq!(mirror.start(), &FeedStart::Beginning);
    mirror.on_page(partial(&[value("b", None)]), at(2), at(2)).unwrap();
    assert_eq!(keys(&mirror, at(2)), ["a"]);
    assert_eq!(mirror.age(at(2)), SECOND * 2);
    mirror.on_page(last(&[value("c", None)]), at(3), at(3)).unwrap();
    assert_eq!(keys(&mirror, at(3)), ["b", "c"]);
    assert_eq!(mirror.age(at(3)), SECOND);
}

#[test]
fn values_expire_without_a_page_and_free_their_space() {
    let mut mirror = loaded(KEY_BYTES, &[value("a", Some(wall(105)))]);
    assert_eq!(keys(&mirror, at(4)), ["a"]);
    assert_eq!(mirror.view(at(5), Duration::MAX).unwrap().get(b"a"), None);
    let page = FeedPage { now: wall(106), ..last(&[value("b", Some(wall(110)))]) };
    mirror.on_page(page, at(6), at(6)).unwrap();
    assert_eq!(keys(&mirror, at(6)), ["b"]);
    mirror.on_page(FeedPage { now: wall(200), ..last(&[]) }, at(100), at(100)).unwrap();
    assert_eq!(mirror.served.bytes, 0);
}

#[test]
fn a_copy_that_would_not_fit_ages_until_a_reload_fits() {
    let mut mirror = loaded(KEY_BYTES, &[value("a", None)]);
    mirror.on_page(last(&[value("b", None), deleted("a")]), at(1), at(1)).unwrap();
    for state in [value("c", None), FeedState { is_truncated: true, ..value("b", None) }] {
        assert_eq!(mirror.on_page(last(&[state]), at(2), at(2)), Err(TooLarge));
        assert_eq!(keys(&mirror, at(2)), ["b"]);
        assert_eq!(mirror.age(at(2)), SECOND);
    }
    mirror.on_page(last(&[value("c", None)]), at(3), at(3)).unwrap();
    assert_eq!(keys(&mirror, at(3)), ["c"]);
}

#[test]
fn a_bound_of_ten_seconds_leaves_time_to_replace_a_dead_node() {
    for bound in (10..100).map(Duration::from_secs) {
        let mut mirror = loaded(0, &[]);
        let replied = at(0).after(mirror.wait(at(0), bound));
        mirror.on_page(last(&[]), at(0), replied).unwrap();
        let died = replied.after(mirror.wait(replied, bound));
        assert!(mirror.view(died.after(FAILOVER_TIME), bound).is_some(), "{bound:?}");
    }
}
