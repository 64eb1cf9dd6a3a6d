use std::time::Duration;

use super::Backoff;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn delays_double_up_to_the_limit() {
    let backoff = Backoff::new(SECOND, SECOND * 10);
    let mut previous = Duration::ZERO;
    for (retries, seconds) in (0..).zip([1, 2, 4, 8, 10, 10]) {
        previous = backoff.after(previous);
        assert_eq!([previous, backoff.delay(retries)], [SECOND * seconds; 2]);
    }
}

#[test]
fn the_limit_also_bounds_the_first_delay() {
    let backoff = Backoff::new(SECOND * 2, SECOND);
    assert_eq!([backoff.first(), backoff.after(Duration::ZERO)], [SECOND; 2]);
}

#[test]
fn delays_do_not_overflow() {
    let backoff = Backoff::new(Duration::MAX / 3, Duration::MAX);
    assert_eq!([backoff.delay(u32::MAX), backoff.after(Duration::MAX)], [Duration::MAX; 2]);
}
