//! What the accounts must hold after a run of transfers: each a balance that its transfers explain, and all together 0.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use atoll_client::Level;
use futures_util::{FutureExt, StreamExt, stream};

use super::{Attempt, Outcome, READERS};
use crate::agent::execute::Executor;
use crate::agent::retry::Retries;
use crate::measure::Verification;

/// How often the accounts are read if their total is wrong. A transfer with an unknown outcome may commit between two reads.
const PASSES: u32 = 3;

/// The possible balances of each account.
#[derive(Default)]
pub(in crate::agent) struct Accounts(BTreeMap<u64, RangeInclusive<i64>>);

impl Accounts {
    /// Notes a transfer from the key of `attempt`.
    pub(in crate::agent) fn note(&mut self, attempt: Attempt, to: u64) {
        let certain = match attempt.outcome {
            Outcome::Acknowledged => 1,
            Outcome::Unknown => 0,
            Outcome::Refused => return,
        };
        for (key, least, most) in [(attempt.key, -1, -certain), (to, certain, 1)] {
            let balance = self.0.entry(key).or_insert(0..=0);
            *balance = balance.start() + least..=balance.end() + most;
        }
    }
}

impl Executor {
    pub(super) async fn verify_accounts(
        &self,
        accounts: &Accounts,
        pause: Duration,
    ) -> Verification {
        let keys = accounts.0.len() as u64;
        if self.driver(0).default_ttl().is_some() {
            return Verification { keys, inconclusive: keys, ..Verification::default() };
        }
        let mut result = self.read_accounts(accounts).await;
        for _ in 1..PASSES {
            if result.wrong > 0 {
                tokio::time::sleep(pause).await;
                result = self.read_accounts(accounts).await;
            }
        }
        Verification { keys, ..result }
    }

    async fn read_accounts(&self, accounts: &Accounts) -> Verification {
        let (retries, mut result, mut total) = (&Retries::default(), Verification::default(), 0);
        let read = |(key, expected): (&u64, &RangeInclusive<i64>)| {
            let (name, expected) = (self.account(*key), expected.clone());
            async move {
                let found = retries.run(|| self.driver(0).get(&name, Level::Quorum)).await;
                (name, expected, found)
            }
            .boxed()
        };
        let mut reads =
            stream::iter(accounts.0.iter().map(read).collect::<Vec<_>>()).buffer_unordered(READERS);
        while let Some((name, expected, found)) = reads.next().await {
            let parse = |text: &bytes::Bytes| str::from_utf8(text).ok()?.parse::<i64>().ok();
            match found.map(|found| found.values.first().map_or(Some(0), parse)) {
                Ok(Some(balance)) if expected.contains(&balance) => total += balance,
                Ok(Some(balance)) => result.note_wrong(format!(
                    "{name} is {balance}, but its transfers allow {} to {}",
                    expected.start(),
                    expected.end()
                )),
                Ok(None) => result.note_wrong(format!("{name} is not a balance")),
                Err(failure) => result.note_unreadable(failure.message),
            }
        }
        if total != 0 && result.wrong + result.unreadable == 0 {
            result.note_wrong(format!("the accounts add up to {total} instead of 0"));
        }
        result
    }
}
