//! One Redis command that works on a key: its description, its checks and its execution.

use std::sync::LazyLock;

use bytes::Bytes;

use super::{COMMANDS, sorted_sets, strings};
use crate::topology::Right;
use crate::types::reply::Outcome;
use crate::types::{Key, Kind, Reply, Requirement, Rules, number};

/// A command's implementation. It receives the arguments after the first key, or all arguments if they begin with the number of
/// keys.
pub(super) type Function = fn(&mut Key, &[Bytes]) -> Outcome;

/// One command.
pub struct Command {
    /// The type that it works on.
    pub group: &'static str,
    /// Its name in lower case.
    pub name: &'static str,
    /// The number of words, including the name; if negative, the minimum.
    pub arity: i8,
    /// The grant that it needs.
    pub right: Right,
    /// The guarantee that it requires when called without options.
    pub requirement: Requirement,
    pub(super) function: Function,
    pub(super) key_arguments: KeyArguments,
}

/// How a gateway finds the keys of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPositions {
    /// It has [one key](Command::key).
    First,
    /// Every Nth argument, starting at the first. A gateway sends one command per key.
    Every(usize),
}

/// Which arguments are keys. Unless the command is split, they must all be the same key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyArguments {
    /// The first N arguments are keys.
    Leading(usize),
    /// Every Nth argument is a key.
    Every(usize),
    /// The first argument gives the count.
    Counted,
    /// Every Nth argument is a key, and the gateway sends a separate command for each key.
    Split(usize),
}

/// Whether a command with this [arity](Command::arity) may have `words` words.
pub fn accepts_count(arity: i8, words: usize) -> bool {
    assert_ne!(arity, 0, "the name counts");
    let needed = usize::from(arity.unsigned_abs());
    words == needed || (arity < 0 && words > needed)
}

impl KeyArguments {
    /// The keys among `words`, of which at least `others` are no keys if the count is given. The first key is always included.
    pub(super) fn select(self, words: &[Bytes], others: usize) -> Vec<Bytes> {
        let (first, step, count) = match self {
            Self::Leading(count) => (1, 1, count),
            Self::Every(step) | Self::Split(step) => (1, step, usize::MAX),
            // An invalid key count is ignored here, so that the command itself reports the error.
            Self::Counted => {
                let count = words.get(1).and_then(|count| number::parse(count));
                (
                    2,
                    1,
                    count.filter(|count| *count <= words.len().saturating_sub(others)).unwrap_or(0),
                )
            }
        };
        let args = words.get(first..).unwrap_or_default();
        let count = count.min(args.len() / step).max(1);
        args.iter().step_by(step).take(count).cloned().collect()
    }
}

impl Command {
    /// The command with this name, in any case.
    pub fn named(name: &[u8]) -> Option<&'static Self> {
        /// A request looks up each of its commands about ten times, mostly on a request thread.
        static BUCKETS: LazyLock<Vec<Vec<&Command>>> = LazyLock::new(|| {
            let has = |bucket, command: &Command| bucket_of(command.name.as_bytes()) == bucket;
            let all_in = |bucket| COMMANDS.iter().filter(|command| has(bucket, command)).collect();
            (0..=u8::MAX).map(all_in).collect()
        });
        let mut candidates = BUCKETS.get(usize::from(bucket_of(name)))?.iter().copied();
        candidates.find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
    }

    /// Which arguments are keys.
    pub fn keys(&self) -> KeyPositions {
        match self.key_arguments {
            KeyArguments::Split(step) => KeyPositions::Every(step),
            _ => KeyPositions::First,
        }
    }

    /// The index of its first key among its words.
    pub fn key_index(&self) -> usize {
        1 + usize::from(self.key_arguments == KeyArguments::Counted)
    }

    /// Its first key in `words`, which begin with its name.
    pub fn key<'a>(&self, words: &'a [Bytes]) -> Option<&'a Bytes> {
        words.get(self.key_index())
    }

    /// Whether Redis runs it on several keys, and Atoll only on one.
    pub fn is_limited_to_one_key(&self) -> bool {
        !matches!(self.key_arguments, KeyArguments::Leading(1) | KeyArguments::Split(_))
    }

    pub(super) fn has_one_key(&self, words: &[Bytes]) -> bool {
        match self.key_arguments {
            KeyArguments::Leading(1) => true,
            KeyArguments::Split(step) => words.len() == 1 + step,
            _ => self.all_keys(words).iter().all(|key| Some(key) == self.key(words)),
        }
    }

    /// Its keys in `words`, with repetitions.
    pub(super) fn all_keys(&self, words: &[Bytes]) -> Vec<Bytes> {
        self.key_arguments.select(words, usize::from(self.arity.unsigned_abs()) - 1)
    }

    /// The command in `words`, if it names one key and the database can run it.
    pub(super) fn checked(words: &[Bytes], rules: &Rules) -> Outcome<&'static Self> {
        let command = words
            .first()
            .and_then(|name| Self::named(name))
            .ok_or_else(|| Reply::error("unknown command"))?;
        if !accepts_count(command.arity, words.len()) {
            return Err(Reply::wrong_arity(command.name));
        }
        if !command.has_one_key(words) {
            return Err(Reply::error(format_args!(
                "'{}' can use only one key, because keys are on different nodes; send a command for each key, or use a serial database in a finalized cluster",
                command.name
            )));
        }
        if rules.kind != Kind::Serial {
            let of_options = match (command.name, words.get(3..).unwrap_or_default()) {
                ("set", options) => strings::requirement_of_set(options),
                ("expire" | "pexpire" | "expireat" | "pexpireat", [_, ..]) => Requirement::Merged,
                ("zadd", _) if rules.kind == Kind::Merged => {
                    sorted_sets::requirement_of_add(words.get(2..).unwrap_or_default())
                }
                ("hsetnx", _) => Requirement::Fields,
                _ => Requirement::Any,
            };
            rules.require(of_options, command.name)?;
            rules.require(command.requirement, command.name)?;
        }
        Ok(command)
    }

    pub(super) fn run(key: &mut Key, words: &[Bytes]) -> Outcome {
        // Only the commands of a script can fail this check, because those of other operations were checked in advance.
        let command = Self::checked(words, &key.rules)
            .inspect_err(|refusal| key.refusal = Some(refusal.clone()))?;
        let before = key.stamp();
        let skipped = if command.key_arguments == KeyArguments::Counted { 1 } else { 2 };
        let outcome = (command.function)(key, words.get(skipped..).unwrap_or_default());
        debug_assert!(
            command.right == Right::Write || key.stamp() == before,
            "a read writes nothing"
        );
        debug_assert!(outcome.is_ok() || key.stamp() == before, "a failed command writes nothing");
        outcome
    }
}

/// A hash of a command's name that ignores case.
fn bucket_of(name: &[u8]) -> u8 {
    let [length, ..] = name.len().to_le_bytes();
    let ends = name.first().into_iter().chain(name.last());
    ends.fold(length, |hash, byte| hash.wrapping_mul(31) ^ byte.to_ascii_lowercase())
}
