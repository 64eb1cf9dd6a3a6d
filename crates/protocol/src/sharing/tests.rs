use super::*;

fn at(millis: u64) -> MonoTime {
    MonoTime::ZERO.after(Duration::from_millis(millis))
}

#[test]
fn a_flood_gets_the_rate_and_one_burst() {
    for rate in [1, 10, 200] {
        let mut limiter = RateLimiter::new(NonZeroU32::new(rate).unwrap());
        let admitted = (0..=10_000).filter(|ms| limiter.admit(1, at(*ms)).is_ok()).count();
        assert_eq!(admitted, 11 * rate as usize);
    }
}

#[test]
fn a_batch_above_the_burst_is_admitted_and_paid_for() {
    let mut limiter = RateLimiter::new(NonZeroU32::new(10).unwrap());
    assert_eq!(limiter.admit(50, at(0)), Ok(()));
    assert_eq!(limiter.admit(1, at(0)), Err(Duration::from_millis(4_100)));
    assert_eq!(limiter.admit(1, at(4_100)), Ok(()));
}

#[test]
fn the_cap_halves_under_contention_and_recovers() {
    let mut share = Share::default();
    for (millis, active, cap) in [
        (0, vec![4_000], usize::MAX),
        (1_000, vec![4_000, 0], 2_000),
        (1_100, vec![2_000, 0], 2_000),
        (1_200, vec![2_000, 1], 1_000),
        (2_000, vec![70, 1], SHARE_MIN),
    ] {
        share.on_overload(at(millis), || active);
        assert_eq!(share.cap(at(millis)), cap, "at {millis} ms");
    }
    assert_eq!(share.cap(at(12_000)), 4 * SHARE_MIN);
    assert_eq!(share.cap(at(3_600_000)), usize::MAX);
}

#[test]
fn only_small_holders_exceed_the_capacity() {
    assert!(may_hold(100, 100, 100, || 1));
    assert!(!may_hold(101, 101, 100, || 1));
    assert!(may_hold(50, 150, 100, || 2));
    assert!(!may_hold(40, 140, 100, || 3));
    assert!(!may_hold(1, 151, 100, || 3));
}

#[test]
fn the_write_of_an_admitted_read_is_admitted_and_charged() {
    for (rate, count, expected) in [(1, 1, 50), (100, 1, 5_000), (50, 125, 2_500)] {
        let mut limiter = RateLimiter::new(NonZeroU32::new(rate).unwrap());
        let mut written: u32 = 0;
        for now in (0..100).map(|second| at(second * 1_000)) {
            let reads = (0..200).filter(|_| limiter.admit_step(Step::Read, count, now).is_ok());
            for _ in 0..reads.count() {
                assert_eq!(limiter.admit_step(Step::Overwrite, count, now), Ok(()));
                written += count;
            }
        }
        assert_eq!(written, expected, "at {rate} per second");
    }
}

#[test]
fn credit_needs_reads_and_cannot_be_saved_up() {
    // Each row is (reads, time of the writes, admitted writes). The token bucket alone admits 10 writes. The credit from reads
    // does not add to that, because writes spend it even while tokens are left.
    for (reads, millis, expected) in [
        (0, 0, 10),
        (5, 2_000, 10),
        (15, 3_999, 15),
        (15, 4_000, 10),
        (990, 99_000, 21),
        (1_000, 200_000, 10),
    ] {
        let mut limiter = RateLimiter::new(NonZeroU32::new(10).unwrap());
        assert!((0..reads).all(|read| limiter.admit_step(Step::Read, 1, at(read * 100)).is_ok()));
        let writes =
            (0..100).filter(|_| limiter.admit_step(Step::Overwrite, 1, at(millis)).is_ok());
        assert_eq!(writes.count(), expected, "{reads} reads, at {millis} ms");
    }
}

#[test]
fn a_new_read_does_not_extend_old_credit() {
    let mut limiter = RateLimiter::new(NonZeroU32::new(10).unwrap());
    for (count, millis) in [(20, 0), (1, 3_000), (1, 4_000)] {
        assert_eq!(limiter.admit_step(Step::Read, count, at(millis)), Ok(()));
    }
    assert_eq!(limiter.admit(10, at(4_000)), Ok(()));
    let writes = (0..100).filter(|_| limiter.admit_step(Step::Overwrite, 1, at(4_000)).is_ok());
    assert_eq!(writes.count(), 2);
}
