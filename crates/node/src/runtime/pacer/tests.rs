use super::WorkClass::{Repair, Rewrite, Scan, Transfer};
use super::latency::{bucket_of, end_of};
use super::*;

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn at(count: u64) -> MonoTime {
    MonoTime::ZERO.after(millis(count))
}

/// Records 100 requests of `latency` milliseconds in `second`.
fn serve(pacer: &Pacer, second: u64, latency: u64) -> MonoTime {
    (0..100).for_each(|_| pacer.note_latency(at(second * 1_000), millis(latency)));
    at(second * 1_000)
}

fn shares(
    pacer: &Pacer,
    class: WorkClass,
    seconds: std::ops::Range<u64>,
    latency: u64,
) -> Vec<u32> {
    seconds.map(|second| pacer.share(class, serve(pacer, second, latency))).collect()
}

#[test]
fn buckets_are_within_a_quarter() {
    for micros in [4, 5, 7, 8, 100, 999, 1_000, 12_345, 60_000_000] {
        let end = end_of(bucket_of(micros));
        assert!(end > micros && end <= micros * 5 / 4 + 1, "{micros} {end}");
    }
}

#[test]
fn only_sustained_requests_make_a_node_busy() {
    let pacer = Pacer::default();
    for time in (1_000..5_000).step_by(100) {
        pacer.note_request(at(time));
        pacer.note_latency(at(time), millis(900));
        assert_eq!(pacer.pause(Repair, at(time), millis(10)), Duration::ZERO);
    }
    (5_000..6_000).step_by(10).for_each(|time| pacer.note_request(at(time)));
    assert_eq!(pacer.pause(Repair, at(6_000), millis(10)), millis(10));
    assert_eq!(pacer.step_bytes(at(6_300)), None);
    serve(&pacer, 10, 2);
    assert!(!pacer.is_busy(at(60_000)), "an old window does not count");
}

#[test]
fn every_class_keeps_its_minimum_share_and_recovers() {
    for (class, least, most) in
        [(Transfer, 40, 80), (Scan, 12, 50), (Rewrite, 12, 50), (Repair, 3, 25)]
    {
        let pacer = Pacer::default();
        (10..20).for_each(|second| _ = serve(&pacer, second, 2));
        let slow = shares(&pacer, class, 20..40, 20);
        assert!(slow[0] < most && slow.is_sorted_by(|left, right| left >= right), "{slow:?}");
        assert_eq!(slow.last(), Some(&least), "the baseline must not follow the latency up");
        assert_eq!(shares(&pacer, class, 40..46, 2).last(), Some(&most));
    }
}

#[test]
fn the_baseline_is_learned_beside_work_that_started_with_the_node() {
    let pacer = Pacer::default();
    assert_eq!(shares(&pacer, Repair, 10..15, 20).last(), Some(&25));
    shares(&pacer, Repair, 15..16, 2);
    assert_eq!(shares(&pacer, Repair, 16..25, 20).last(), Some(&3));
}

#[test]
fn coarse_timers_do_not_slow_down_short_steps() {
    for step in [100, 700, 20_000].map(Duration::from_micros) {
        let pacer = Pacer::default();
        let mut now = at(1_000);
        for _ in 0..1_000 {
            now = now.after(step);
            (0..10).for_each(|_| pacer.note_request(now));
            let pause = pacer.pause(Transfer, now, step);
            if !pause.is_zero() {
                now = MonoTime::from_nanos(now.after(pause).as_nanos().next_multiple_of(1_000_000));
            }
        }
        assert!(now.since(at(1_000)).abs_diff(step * 2_000) <= millis(2), "{step:?}");
    }
}

#[test]
fn work_of_one_class_shares_a_budget_and_pauses_are_bounded() {
    let pacer = Pacer::default();
    (0..10).for_each(|_| pacer.note_request(at(5_000)));
    let pauses = [10, 10, 10, 2_000].map(|worked| pacer.pause(Transfer, at(5_000), millis(worked)));
    assert_eq!(pauses, [10, 30, 50, 1_000].map(millis));
    assert_eq!(pacer.pause(Scan, at(5_000), millis(10)), millis(10));
}

#[test]
fn a_disk_queue_needs_many_and_mostly_slow_requests() {
    let at = |second| MonoTime::ZERO.after(Duration::from_secs(second));
    for (fast, slow, expected) in [(40, 60, true), (60, 40, false), (0, 10, false)] {
        let pacer = Pacer::default();
        (0..fast).for_each(|_| pacer.note_latency(at(0), Duration::from_millis(20)));
        (0..slow).for_each(|_| pacer.note_latency(at(0), Duration::from_millis(400)));
        assert_eq!([1, 2].map(|second| pacer.has_disk_queue(at(second))), [expected, false]);
    }
}
