//! Runs consecutive quorum reads of one client in shared round trips, so that they still take effect in order.
//!
//! 1. All keys are read at once.
//! 2. Each is read again, after its own first read and those of all earlier commands have ended. If it has not changed, the command
//!    takes effect at that moment, which is no earlier than that of the command before it.
//! 3. The first key that has changed is answered from its second read. The commands after it are read alone, one by one.
//!
//! Invariant: the answer to a command depends on no later command.

use std::collections::VecDeque;

use super::is_snapshot;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, CellBody, Record};
use crate::types::{Key, Reply};

/// The size of the replies that may wait for an earlier one.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// What a read has found, without its value. Every write changes it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Stamp(Seen);

#[derive(Clone, Debug)]
enum Seen {
    Serial(Option<Cell>),
    /// The digest of the record, and whether the key exists, because an expiry changes no record.
    Available(u128, bool),
}

/// Which read of a command to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pass {
    /// The first one. It counts against rate limits.
    First,
    /// The one that is compared with the first.
    Second,
    /// An ordinary read, after the first one was admitted.
    Alone,
    /// An ordinary read that must still be admitted.
    Retry,
}

/// The result of a read. `E` is the caller's type of errors.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Found<E> {
    /// The command's reply. It has no stamp if a serial key was read at a weaker level, or if a purge fits between the two reads.
    Reply(Reply, Option<Stamp>),
    /// The command's error.
    Failed(E),
    /// The read did not run, and may succeed later.
    Refused,
}

/// The reads of consecutive commands, which are identified by their index.
#[derive(Debug)]
#[non_exhaustive]
pub struct OrderedReads<E> {
    commands: Vec<Command<E>>,
    /// The number of first reads that have begun.
    begun: usize,
    /// The next command that needs a second read.
    compared: usize,
    answered: usize,
    waiting_bytes: usize,
    /// `Some` once commands are read alone: the next one to read.
    alone: Option<usize>,
    answers: VecDeque<Result<Reply, E>>,
}

#[derive(Clone, Debug)]
struct Command<E> {
    first: Option<Found<E>>,
    second: Option<Found<E>>,
    bytes: usize,
}

impl Stamp {
    /// The stamp of a serial key's `record`.
    pub fn of(record: &Record) -> Self {
        Self(Seen::Serial(record.cells().next().map(|(_, cell)| {
            let body = if cell.body.is_deletion() {
                CellBody::Tombstone
            } else {
                CellBody::Value(bytes::Bytes::new())
            };
            Cell { body, ..*cell }
        })))
    }

    /// The stamp of a `record` of any other kind, whose merge is `key`.
    pub fn of_available(record: &Record, key: &Key) -> Self {
        Self(Seen::Available(record.digest(), key.exists()))
    }

    fn equals(self, later: Self) -> bool {
        match (self.0, later.0) {
            (Seen::Serial(before), Seen::Serial(after)) => is_snapshot(&[before], &[after]),
            (Seen::Available(before, existed), Seen::Available(after, exists)) => {
                (before, existed) == (after, exists)
            }
            _ => false,
        }
    }
}

impl<E: Clone> OrderedReads<E> {
    /// The reads of `count` commands.
    pub fn new(count: usize) -> Self {
        let commands = vec![Command { first: None, second: None, bytes: 0 }; count];
        Self {
            commands,
            begun: 0,
            compared: 1,
            answered: 0,
            waiting_bytes: 0,
            alone: None,
            answers: VecDeque::new(),
        }
    }

    /// The next read to begin. Report its result to [`on_read`](Self::on_read).
    pub fn next_read(&mut self) -> Option<(usize, Pass)> {
        if let Some(next) = self.alone {
            let command = self.commands.get(next).filter(|_| next == self.answered)?;
            self.alone = Some(next + 1);
            return Some((
                next,
                if matches!(command.first, Some(Found::Refused)) {
                    Pass::Retry
                } else {
                    Pass::Alone
                },
            ));
        }
        if self.begun < self.commands.len() {
            self.begun += 1;
            return Some((self.begun - 1, Pass::First));
        }
        // All earlier commands have begun their second reads, so their first ones have ended.
        let command = self.commands.get(self.compared).filter(|_| self.answered > 0)?;
        let fits =
            self.waiting_bytes == 0 || self.waiting_bytes + command.bytes <= WAITING_BYTES_MAX;
        if !fits || !matches!(command.first, Some(Found::Reply(..))) {
            return None;
        }
        self.waiting_bytes += command.bytes;
        self.compared += 1;
        Some((self.compared - 1, Pass::Second))
    }

    /// Takes the result of a read. An ordinary read must not be [refused](Found::Refused).
    pub fn on_read(&mut self, (index, pass): (usize, Pass), mut found: Found<E>) {
        let Some(command) = self.commands.get_mut(index).filter(|_| index >= self.answered) else {
            return;
        };
        match (pass, &mut found) {
            (Pass::First, Found::Reply(reply, _)) if index > 0 && !keeps_first_replies() => {
                command.bytes = std::mem::replace(reply, Reply::Null).size();
                command.first = Some(found);
            }
            (Pass::First, _) => command.first = Some(found),
            (Pass::Second, _) => command.second = self.alone.is_none().then_some(found),
            (_, Found::Reply(reply, _)) => self.answer(Ok(std::mem::replace(reply, Reply::Null))),
            (_, Found::Failed(error)) => self.answer(Err(error.clone())),
            (_, Found::Refused) => unreachable!("the caller retries an ordinary read"),
        }
        while self.alone.is_none() && self.judge_next().is_some() {}
    }

    /// The reply to the next command.
    pub fn next_answer(&mut self) -> Option<Result<Reply, E>> {
        self.answers.pop_front()
    }

    /// Whether some commands were read alone, which wastes their shared reads.
    pub fn has_fallen_back(&self) -> bool {
        self.alone.is_some()
    }

    /// Answers the next command, if its shared reads have ended.
    fn judge_next(&mut self) -> Option<()> {
        let is_first = self.answered == 0 || seeded_bug(Mutant::PipelineReadsOnce);
        let command = self.commands.get_mut(self.answered)?;
        let (reply, goes_on) = match command.first.as_ref()? {
            Found::Reply(reply, _) if is_first => (Some(Ok(reply.clone())), true),
            Found::Reply(earlier, before) => match command.second.take()? {
                Found::Reply(reply, after) => {
                    let is_same = before
                        .clone()
                        .zip(after)
                        .is_some_and(|(before, after)| before.equals(after));
                    let is_same =
                        is_same || seeded_bug(Mutant::PipelineComparesReplies) && *earlier == reply;
                    (Some(Ok(reply)), is_same)
                }
                Found::Failed(error) => (Some(Err(error)), false),
                Found::Refused => (None, false),
            },
            Found::Failed(error) => (Some(Err(error.clone())), false),
            Found::Refused => (None, false),
        };
        self.waiting_bytes = self.waiting_bytes.saturating_sub(command.bytes);
        reply.into_iter().for_each(|reply| self.answer(reply));
        if !goes_on {
            self.alone = Some(self.answered);
            self.commands.iter_mut().for_each(|command| command.second = None);
        }
        Some(())
    }

    fn answer(&mut self, reply: Result<Reply, E>) {
        self.answered += 1;
        self.answers.push_back(reply);
    }
}

fn keeps_first_replies() -> bool {
    seeded_bug(Mutant::PipelineReadsOnce) || seeded_bug(Mutant::PipelineComparesReplies)
}
