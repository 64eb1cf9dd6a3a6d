//! A window in front of one FIFO server.

use std::collections::VecDeque;
use std::time::Duration;

use crate::dispatch::{Feedback, Window, WindowEntry};
use crate::quorum::Level;
use crate::time::MonoTime;

const TIMEOUT: Duration = Duration::from_secs(1);

fn at(ms: u64) -> MonoTime {
    MonoTime::from_nanos(ms * 1_000_000)
}

#[derive(Debug, Default)]
struct Totals {
    elapsed_ms: u64,
    latency_max_ms: u64,
    refusals: usize,
    failed: usize,
}

/// Sends 2,000 requests of `bytes`. Each occupies the server for `service_ms`, and it refuses those beyond `queue_max`.
fn run(bytes: usize, service_ms: u64, delay_ms: u64, queue_max: usize) -> Totals {
    let (mut window, mut totals) = (Window::default(), Totals::default());
    let mut waiting = Vec::<(u64, WindowEntry)>::new();
    let mut sent = VecDeque::<(u64, u64, WindowEntry)>::new();
    let (mut left, mut free_at) = (2_000, 0);
    while left + waiting.len() + sent.len() > 0 {
        totals.elapsed_ms += 1;
        let now = totals.elapsed_ms;
        while let Some((_, began, mut entry)) = sent.pop_front_if(|(due, ..)| *due <= now) {
            window.on_result(&mut entry, Feedback::Served(0), TIMEOUT, at(now));
            window.leave(&mut entry);
            totals.latency_max_ms = totals.latency_max_ms.max(now - began);
        }
        while left > 0 && window.has_room() {
            left -= 1;
            waiting.push((now, window.enter(bytes)));
        }
        for (began, mut entry) in std::mem::take(&mut waiting) {
            if (now - began) % 20 != 0 || !window.try_send(&mut entry, at(now)) {
                waiting.push((began, entry));
            } else if sent.len() < queue_max {
                free_at = now.max(free_at) + service_ms;
                sent.push_back((free_at + delay_ms, began, entry));
            } else if window.on_result(&mut entry, Feedback::Refused, TIMEOUT, at(now)) {
                totals.refusals += 1;
                waiting.push((began, entry));
            } else {
                totals.failed += 1;
                window.leave(&mut entry);
            }
        }
    }
    totals
}

#[test]
fn a_narrow_link_is_kept_full_without_timeouts() {
    for (bytes, service_ms) in [(100, 2), (2_400, 5), (2_400, 12), (100_000, 200)] {
        let totals = run(bytes, service_ms, 80, usize::MAX);
        assert!(totals.latency_max_ms < 700, "{bytes}: {totals:?}");
        assert!(totals.elapsed_ms < 2_100 * service_ms, "{bytes}: {totals:?}");
    }
}

#[test]
fn a_long_path_without_a_queue_gets_the_whole_window() {
    for (delay_ms, round_trips) in [(80, 5), (600, 6)] {
        let totals = run(100, 0, delay_ms, usize::MAX);
        assert!(totals.elapsed_ms <= round_trips * delay_ms + 1, "{totals:?}");
    }
}

#[test]
fn refusals_shrink_it_and_fail_no_request() {
    let totals = run(2_400, 2, 10, 20);
    assert!(totals.failed == 0 && (1..100).contains(&totals.refusals), "{totals:?}");
    assert!(totals.elapsed_ms < 4_400, "{totals:?}");
}

#[test]
fn refusals_are_final_when_nothing_succeeds() {
    let totals = run(100, 1, 1, 0);
    assert!(totals.failed == 2_000 && totals.elapsed_ms < 3_100, "{totals:?}");
}

/// The round trips that `count` writes of `bytes` need behind one fast read, if each takes 500 ms.
fn round_trips_after_a_read(mut count: usize, bytes: usize) -> u64 {
    let mut window = Window::default();
    let mut read = window.enter(0);
    window.try_send(&mut read, at(0));
    window.on_result(&mut read, Feedback::Served(0), TIMEOUT, at(1));
    let mut rounds = 0;
    while count > 0 {
        let mut sent = Vec::new();
        while count > 0 && window.has_room() {
            let mut entry = window.enter(bytes);
            window.try_send(&mut entry, at(rounds * 500));
            sent.push(entry);
            count -= 1;
        }
        rounds += 1;
        for mut entry in sent {
            window.on_result(&mut entry, Feedback::Served(0), TIMEOUT, at(rounds * 500));
            window.leave(&mut entry);
        }
    }
    rounds
}

#[test]
fn a_fast_read_does_not_hold_back_slow_writes() {
    assert!(round_trips_after_a_read(300, 8_000) <= 7);
}

#[test]
fn only_values_for_other_datacenters_start_slowly() {
    let round_trips =
        |level, dcs| round_trips_after_a_read(16, Window::weigh(128 << 10, level, dcs));
    assert_eq!([round_trips(Level::LocalQuorum, 3), round_trips(Level::All, 1)], [1, 1]);
    assert!(round_trips(Level::Quorum, 3) > 1);
}

/// Sends values of `bytes` in rounds of one timeout until the window stalls. Returns the rounds, and the number that were sent.
fn until_stalled(count: usize, bytes: usize, succeeds: impl Fn(usize) -> bool) -> (u64, usize) {
    let (mut window, mut rounds, mut next) = (Window::default(), 0, 0);
    while next < count && !window.is_stalled(TIMEOUT) {
        let mut sent = Vec::new();
        while next < count && window.has_room() {
            let mut entry = window.enter(bytes);
            window.try_send(&mut entry, at(rounds * 1_000));
            sent.push((succeeds(next), entry));
            next += 1;
        }
        rounds += 1;
        for (is_served, mut entry) in sent {
            let feedback = if is_served { Feedback::Served(0) } else { Feedback::Failed };
            window.on_result(&mut entry, feedback, TIMEOUT, at(rounds * 1_000));
            window.leave(&mut entry);
        }
    }
    (rounds, next)
}

#[test]
fn timeouts_without_a_success_stall_it_after_three_rounds() {
    for bytes in [0, 8_000, 1 << 20] {
        assert_eq!(until_stalled(10_000, bytes, |_| false).0, 3, "{bytes}");
    }
    assert!(until_stalled(10_000, 8_000, |index| index < 16).0 <= 5);
}

#[test]
fn an_error_about_a_value_counts_as_a_success() {
    use crate::wire::{ErrorCode, Failure};
    assert_eq!(
        Feedback::of_failure(&Failure::coded(ErrorCode::WrongType, "a map")),
        Feedback::Served(0)
    );
    assert_eq!(Feedback::of_failure(&Failure::nothing_acked(Level::Quorum)), Feedback::Failed);
}

#[test]
fn occasional_successes_prevent_a_stall() {
    for bytes in [0, 8_000, 1 << 20] {
        assert_eq!(until_stalled(2_000, bytes, |index| index % 8 == 0).1, 2_000, "{bytes}");
    }
}

#[test]
fn a_success_or_a_pause_ends_a_stall() {
    let mut window = Window::default();
    let mut is_stalled_after = |second: u64, feedback| {
        let mut entry = window.enter(0);
        window.try_send(&mut entry, at(second * 1_000));
        window.on_result(&mut entry, feedback, TIMEOUT, at(second * 1_000 + 1_000));
        window.leave(&mut entry);
        window.is_stalled(TIMEOUT)
    };
    let stalled = [0, 1, 2, 60, 61, 62].map(|second| is_stalled_after(second, Feedback::Failed));
    assert_eq!(stalled, [false, false, true, false, false, true]);
    assert!(!is_stalled_after(63, Feedback::Served(0)));
}
