//! When commands that send many requests retry one: a slow moment must not end an hour of work.

use std::time::Duration;

use atoll_client::{Error as ClientError, Page, Scan};

/// Attempts at one request: with the pauses between them about six seconds of overload or of a node's restart.
const ATTEMPTS_MAX: u32 = 8;

/// Pause after the first failed attempt; it doubles with each.
const PAUSE_FIRST: Duration = Duration::from_millis(100);

/// Longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long to wait after a failed attempt; `None` if it will not get better.
pub fn pause(error: &ClientError, attempt: u32) -> Option<Duration> {
    if attempt >= ATTEMPTS_MAX || !error.is_retryable() {
        return None;
    }
    let doubled = PAUSE_FIRST.saturating_mul(1 << (attempt - 1).min(10));
    Some(error.retry_after().unwrap_or_default().max(doubled).min(PAUSE_MAX))
}

/// The next page of `scan`, with retries.
pub async fn page(scan: &Scan) -> Result<Page, ClientError> {
    let mut attempt = 1;
    loop {
        match scan.page().await {
            Ok(page) => return Ok(page),
            Err(error) => tokio::time::sleep(pause(&error, attempt).ok_or(error)?).await,
        }
        attempt += 1;
    }
}

#[cfg(test)]
mod tests {
    use atoll_client::{Failure, Operation};
    use atoll_protocol::ids::Name;
    use atoll_protocol::limits::Limit;
    use atoll_protocol::wire::Invalid;

    use super::*;

    fn failed(failure: Failure) -> ClientError {
        ClientError::Failed {
            node: Name::new("eu-1").unwrap(),
            operation: Operation::Write,
            failure,
        }
    }

    #[test]
    fn what_may_get_better_is_tried_again() {
        let away =
            || failed(Failure::NotServing { node: Name::new("a").unwrap(), reason: "x".into() });
        let overloaded = |millis| {
            let retry_after = Duration::from_millis(millis);
            failed(Failure::Overloaded { what: Limit::StripeQueue, retry_after })
        };
        let rows = [
            (away(), 1, Some(100)),
            (away(), 3, Some(400)),
            (away(), 7, Some(2_000)),
            (away(), 8, None),
            (overloaded(30), 5, Some(1_600)),
            (overloaded(300), 1, Some(300)),
            (overloaded(90_000), 1, Some(2_000)),
            (failed(Failure::Invalid(Invalid::EmptyKey)), 1, None),
        ];
        for (error, attempt, expected) in rows {
            assert_eq!(
                pause(&error, attempt),
                expected.map(Duration::from_millis),
                "{error} at {attempt}"
            );
        }
    }
}
