//! When commands that send many requests retry one: a slow moment must not end an hour of work.

use std::time::Duration;

use atoll_client::{Error as ClientError, ErrorCode, ErrorKind, Page, Scan};
use atoll_protocol::backoff;

/// Attempts at one request: with the pauses between them about six seconds of a node's restart.
const ATTEMPTS_MAX: u32 = 8;

/// Pause after the first failed attempt; it doubles with each.
const PAUSE_FIRST: Duration = Duration::from_millis(100);

/// Longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Pauses after refusals. The longest is below a rate limit's burst of one second, so that no allowance is lost.
const REFUSAL_PAUSES: backoff::Backoff =
    backoff::Backoff::new(PAUSE_FIRST, Duration::from_millis(800));

/// Refusals of one request by overloaded nodes: about ten minutes, in which new servers can join.
const OVERLOADS_MAX: u32 = 750;

/// The failed attempts at one request. Refusals are counted separately: they slow a command down, and a rate limit never ends it.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Backoff {
    failures: u32,
    overloads: u32,
    refusal_pause: Duration,
}

impl Backoff {
    /// How long to wait after `error`; `None` to give up.
    pub fn pause(&mut self, error: &ClientError) -> Option<Duration> {
        if error.kind() != ErrorKind::Overloaded {
            self.failures += 1;
            return pause(error, self.failures);
        }
        self.overloads += u32::from(error.code() != Some(ErrorCode::RateLimited));
        self.refusal_pause = REFUSAL_PAUSES.after(self.refusal_pause);
        let wanted: Duration = error.retry_after().unwrap_or_default().min(PAUSE_MAX);
        (self.overloads < OVERLOADS_MAX).then_some(wanted.max(self.refusal_pause))
    }
}

/// How long to wait after a failed attempt; `None` if it will not get better.
pub fn pause(error: &ClientError, attempt: u32) -> Option<Duration> {
    if attempt >= ATTEMPTS_MAX || !error.is_retryable() {
        return None;
    }
    let doubled = backoff::Backoff::new(PAUSE_FIRST, PAUSE_MAX).delay(attempt - 1);
    Some(error.retry_after().unwrap_or_default().max(doubled).min(PAUSE_MAX))
}

/// The next page of `scan`, with retries.
pub async fn page(scan: &Scan) -> Result<Page, ClientError> {
    run(|| scan.page()).await
}

/// Runs a request that is safe to repeat, with retries.
pub async fn run<T, F: Future<Output = Result<T, ClientError>>>(
    request: impl Fn() -> F,
) -> Result<T, ClientError> {
    let mut backoff = Backoff::default();
    loop {
        let pause: Duration = match request().await {
            Ok(value) => return Ok(value),
            Err(error) => backoff.pause(&error).ok_or(error)?,
        };
        tokio::time::sleep(pause).await;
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
    fn refusals_do_not_use_up_the_attempts() {
        let refusal = |what| failed(Failure::Overloaded { what, retry_after: Duration::ZERO });
        let mut backoff = Backoff::default();
        let mut retries = |error| (0..1_000).map_while(|_| backoff.pause(&error)).count();
        assert_eq!(retries(refusal(Limit::ClientRate)), 1_000);
        assert_eq!(retries(refusal(Limit::StripeQueue)), 749);
        assert_eq!(retries(failed(Failure::SessionBehind { answered: 1 })), 7);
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
