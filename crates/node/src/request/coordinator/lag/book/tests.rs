//! The arithmetic of replication lag.

use super::*;

const US: DcIndex = DcIndex(1);
const NO_HINT: fn(NodeIndex) -> Option<WallTime> = |_| None;

fn at(millis: u64) -> (MonoTime, WallTime) {
    let start = WallTime::from_micros(1 << 50);
    let span = Duration::from_millis(millis);
    (MonoTime::ZERO.after(span), start.after(span))
}

fn lag(book: &LagBook, millis: u64, oldest: Option<u64>) -> Option<u128> {
    let lag = book.lag(US, at(millis), oldest.map(|oldest| at(oldest).0), NO_HINT);
    lag.map(|lag| lag.as_millis())
}

/// A book whose datacenter answers after `millis`.
fn book(millis: u64) -> LagBook {
    let book = LagBook::default();
    book.probe_sent(US, at(0).0);
    book.probe_answered(US, at(0).0, at(millis).0);
    book
}

#[test]
fn half_a_round_trip_is_the_lag_of_a_sound_path() {
    assert_eq!(lag(&LagBook::default(), 0, None), None, "nothing is known");
    let book = book(80);
    assert_eq!(lag(&book, 400, None), Some(40));
    assert_eq!(lag(&book, 400, Some(380)), Some(40), "a young put changes nothing");
    assert_eq!(lag(&book, 400, Some(100)), Some(260), "an old one does");
}

#[test]
fn a_silent_path_ages_until_a_later_probe_is_answered() {
    let book = book(80);
    for sent in [500, 1_000, 20_000] {
        book.probe_sent(US, at(sent).0);
    }
    assert_eq!(lag(&book, 20_100, None), Some(19_560));
    book.probe_answered(US, at(1_000).0, at(20_110).0);
    book.probe_answered(US, at(20_000).0, at(20_120).0);
    assert_eq!(lag(&book, 20_500, None), Some(60));
}

#[test]
fn an_acknowledgement_counts_even_after_the_put_is_over() {
    let book = book(1_000);
    let replicas = vec![NodeIndex(3), NodeIndex(4)];
    for id in [7, 8] {
        let given_up = at(2_000 + id).1;
        book.give_up(OperationId(id), (US, replicas.clone()), given_up, Duration::from_secs(1));
    }
    assert_eq!(lag(&book, 2_500, None), Some(993));
    book.acknowledged(OperationId(7), NodeIndex(9));
    assert_eq!(lag(&book, 2_500, None), Some(993), "that is a replica elsewhere");
    book.acknowledged(OperationId(7), NodeIndex(4));
    assert_eq!(lag(&book, 2_500, None), Some(992));
    book.acknowledged(OperationId(8), NodeIndex(3));
    assert_eq!(lag(&book, 2_500, None), Some(500));
}

#[test]
fn missed_puts_count_until_one_replica_has_them() {
    let nodes = vec![NodeIndex(3), NodeIndex(4)];
    // Node 3 stays away. Node 4 gets its hints, the oldest first.
    let hints = |of_4: Option<u64>| {
        move |node| match node {
            NodeIndex(3) => Some(at(2_000).1),
            _ => of_4.map(|millis| at(millis).1),
        }
    };
    let lag = |book: &LagBook, millis, of_4| {
        book.forget_delivered(at(millis).1, hints(of_4));
        book.lag(US, at(millis), None, hints(of_4)).map(|lag| lag.as_millis())
    };
    let give_up = |book: &LagBook, id, millis| {
        let set = (US, nodes.clone());
        book.give_up(OperationId(id), set, at(millis).1, Duration::from_secs(1));
    };
    // One by one.
    let book_of_two = book(0);
    give_up(&book_of_two, 1, 2_000);
    give_up(&book_of_two, 2, 9_000);
    assert_eq!(lag(&book_of_two, 9_500, Some(2_000)), Some(8_500));
    assert_eq!(lag(&book_of_two, 20_000, Some(7_000)), Some(12_000));
    assert_eq!(lag(&book_of_two, 20_000, None), Some(0));
    // Too many for that.
    let full = book(0);
    for id in 0..GIVEN_UP_MAX as u64 {
        give_up(&full, id, 2_000);
    }
    give_up(&full, 5_000, 4_000);
    give_up(&full, 5_001, 9_000);
    assert_eq!(full.unstored.lock().late.len(), GIVEN_UP_MAX);
    assert_eq!(lag(&full, 9_500, Some(2_000)), Some(8_500));
    assert_eq!(lag(&full, 20_000, Some(7_000)), Some(15_000), "two seconds were delivered");
    assert_eq!(lag(&full, 20_000, None), Some(0));
}
