//! `--verify`: reads back every key that this process has written, and compares it with the ledger.
//!
//! A key is first read at the level of its last write, which works while a node is down. A doubtful one is read again in several
//! rounds, alternately at `ALL`, so that replication that is merely late does not count as a loss.

mod accounts;
mod ledger;

#[cfg(test)]
mod tests;

use std::time::Duration;

use atoll_client::{Level, Operation};
use futures_util::{FutureExt, StreamExt, stream};

use super::execute::Executor;
use super::retry::Retries;
use crate::interrupt;
use crate::measure::Verification;
use crate::workload::staleness::{At, overlap};
pub(super) use ledger::{Attempt, Ledger, Outcome};
use ledger::{Content, Expectation, Finding, Rules};

/// The level of each round; `None` is that of the write.
const ROUNDS: [Option<Level>; 6] =
    [None, Some(Level::All), None, Some(Level::All), None, Some(Level::All)];

/// The pause between two rounds.
pub(super) const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// The number of reads in flight, as in a load.
const READERS: usize = 64;

impl Executor {
    /// Call this after the last write has ended.
    pub(super) async fn verify(&self, pause: Duration) -> Verification {
        let rules = Rules {
            writer: self.writer,
            lifetime: self.lifetime,
            levels_overlap: self.levels_overlap(),
        };
        let mut ledger = std::mem::take(&mut *self.ledger.lock());
        let accounts = self.verify_accounts(&std::mem::take(&mut ledger.accounts), pause).await;
        self.verify_keys(ledger.into_expectations(), rules, pause).await.plus(accounts)
    }

    async fn verify_keys(
        &self,
        expected: Vec<Expectation>,
        rules: Rules,
        pause: Duration,
    ) -> Verification {
        let mut result = Verification { keys: expected.len() as u64, ..Verification::default() };
        let (retries, mut doubtful) = (
            &Retries::default(),
            expected.iter().map(|expected| (expected, None)).collect::<Vec<_>>(),
        );
        for level in ROUNDS {
            let (mut reads, mut rest) =
                (stream::FuturesUnordered::new(), std::mem::take(&mut doubtful).into_iter());
            loop {
                while reads.len() < READERS
                    && let Some((expected, earlier)) = rest.next()
                {
                    reads.push(
                        async move {
                            (
                                expected,
                                earlier,
                                self.read_back(expected, level, rules, retries).await,
                            )
                        }
                        .boxed(),
                    );
                }
                match reads.next().await {
                    None => break,
                    Some((_, _, Finding::Present)) => {}
                    // Neither a failed read nor a later expiry disproves a loss.
                    Some((expected, wrong @ Some(Finding::Wrong(_)), _)) => {
                        doubtful.push((expected, wrong))
                    }
                    Some((_, _, Finding::Inconclusive)) => result.inconclusive += 1,
                    Some((expected, _, finding)) => doubtful.push((expected, Some(finding))),
                }
            }
            if doubtful.is_empty() || retries.has_given_up() || interrupt::is_requested() {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        for (expected, finding) in doubtful {
            match finding {
                Some(Finding::Wrong(problem)) => {
                    result.note_wrong(format!("{} {problem}", self.name(expected)))
                }
                Some(Finding::Unreadable(cause)) => result.note_unreadable(cause),
                _ => unreachable!("only these findings stay in doubt"),
            }
        }
        result
    }

    async fn read_back(
        &self,
        expected: &Expectation,
        level: Option<Level>,
        rules: Rules,
        retries: &Retries,
    ) -> Finding {
        if retries.has_given_up() || interrupt::is_requested() {
            return Finding::Unreadable("the read-back has ended early".to_owned());
        }
        let (key, at @ (own_level, client)) = (self.name(expected), expected.write.at);
        let found = match level {
            Some(level) => self.driver(client).get(&key, level).await,
            None => retries.run(|| self.driver(client).get(&key, own_level)).await,
        };
        let read = self.at(Operation::Read, level.unwrap_or(own_level), client);
        let sees_writes = || match expected.content {
            Content::Value { .. } => overlap(at, read),
            Content::Sum(_) => self.write_levels().all(|write| overlap(write, read)),
        };
        match found.map(|found| expected.judge(&found.values, rules, self.timeline.now())) {
            Ok(Finding::Wrong(problem)) if !sees_writes() => Finding::Unreadable(format!(
                "{key} {problem}, but only a read at ALL would prove a loss"
            )),
            Ok(finding) => finding,
            Err(failure) => Finding::Unreadable(failure.message),
        }
    }

    fn name(&self, expected: &Expectation) -> String {
        match expected.content {
            Content::Value { .. } => self.key(expected.write.key),
            Content::Sum(_) => self.counter(expected.write.key),
        }
    }

    fn levels_overlap(&self) -> bool {
        self.write_levels().all(|one| self.write_levels().all(|other| overlap(one, other)))
    }

    fn write_levels(&self) -> impl Iterator<Item = At> {
        let workload = &self.plan.workload;
        let levels =
            workload.mix.ops().filter(|op| op.is_write()).flat_map(|op| workload.levels.of(op));
        levels.flat_map(move |level| {
            (0..)
                .take(self.drivers.len())
                .map(move |client| self.at(Operation::Write, level, client))
        })
    }
}
