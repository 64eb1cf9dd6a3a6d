//! Lua scripts on their declared keys. The interpreter is outside this crate, behind [`ScriptEngine`].
//!
//! Invariants
//! - A script that Atoll stops has no effect. One that fails by itself keeps its earlier writes and messages, as in Redis.
//! - A script may run several times, so its messages only travel in its reply. The client's node publishes those of the final one.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::accepts_count;
use super::across::{Keys, arity_of, keys_of};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::topology::Right;
use crate::types::reply::Outcome;
use crate::types::{Key, Publishing, Reply};

/// The limit on the messages of one script, each counted with [`MESSAGE_OVERHEAD_BYTES`].
const MESSAGES_BYTES_MAX: usize = 1 << 20;

/// The memory of a message beside its channel and payload.
const MESSAGE_OVERHEAD_BYTES: usize = 64;

/// One call of a script.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// Its text.
    pub source: Bytes,
    /// The script's only key, which it sees as `KEYS[1]`.
    pub key: Option<Bytes>,
    /// The script's arguments, which it sees as `ARGV`.
    pub args: Vec<Bytes>,
    /// Which commands it may call.
    pub right: Right,
}

/// An interpreter. Its methods may take a second, and must not run on a stripe.
pub trait ScriptEngine: Send + Sync {
    /// Runs `script`; `call` executes its commands.
    ///
    /// # Errors
    /// The reply if the script was refused, or stopped at a limit.
    fn run(&self, script: &Script, call: &mut dyn FnMut(&[Bytes]) -> Reply)
    -> Result<Reply, Reply>;

    /// Like [`run`](Self::run), with `keys` in place of the script's own key.
    ///
    /// # Errors
    /// As for that method.
    fn run_with_keys(
        &self,
        script: &Script,
        keys: &[Bytes],
        call: &mut dyn FnMut(&[Bytes]) -> Reply,
    ) -> Result<Reply, Reply> {
        match keys {
            [] | [_] => self.run(&Script { key: keys.first().cloned(), ..script.clone() }, call),
            _ => Err(NoScripts::refusal()),
        }
    }

    /// The subscriptions that a message on `channel` would reach.
    ///
    /// # Errors
    /// The reply if scripts cannot publish there.
    fn subscribers(&self, _channel: &[u8]) -> Result<u64, Reply> {
        Err(Reply::error("scripts cannot call PUBLISH until `atoll upgrade finalize` has run"))
    }

    /// Checks the syntax of a script.
    ///
    /// # Errors
    /// The reply if it cannot be run.
    fn compile(&self, source: &[u8]) -> Result<(), Reply>;
}

/// The messages of a running script.
#[derive(Default)]
struct Outbox {
    messages: Vec<[Bytes; 2]>,
    bytes: usize,
}

/// The engine of a node that runs no scripts.
#[derive(Debug)]
pub struct NoScripts;

impl ScriptEngine for NoScripts {
    fn run(&self, _: &Script, _: &mut dyn FnMut(&[Bytes]) -> Reply) -> Outcome {
        Err(Self::refusal())
    }

    fn compile(&self, _: &[u8]) -> Outcome<()> {
        Err(Self::refusal())
    }
}

impl NoScripts {
    /// The error message with which it rejects scripts.
    pub fn refusal() -> Reply {
        Reply::error("Lua scripts are turned off; set gateway.lua = true on all nodes")
    }
}

impl Script {
    /// The reply to a script for which no time is left.
    pub fn busy() -> Reply {
        Reply::Error(
            "BUSY the script did not run, because earlier scripts took too long; retry, with fewer scripts if they share a MULTI".to_owned(),
        )
    }

    /// Parses the `#!lua` line of `source`, if it has one, and returns the right that its flags declare.
    ///
    /// # Errors
    /// Those of Redis.
    pub fn header(source: &[u8]) -> Result<Option<Right>, Reply> {
        if !source.starts_with(b"#!") {
            return Ok(None);
        }
        let end = source
            .iter()
            .position(|byte| *byte == b'\n')
            .ok_or_else(|| Reply::error("Invalid script shebang"))?;
        let line = String::from_utf8_lossy(source.split_at(end).0);
        let mut words = line.split_ascii_whitespace();
        if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
            return Err(Reply::error(format_args!(
                "Unexpected engine in script shebang: {engine:.128}"
            )));
        }
        let mut right = Right::Write;
        for option in words {
            let flags = option.strip_prefix("flags=").ok_or_else(|| {
                Reply::error(format_args!("Unknown lua shebang option: {option:.128}"))
            })?;
            for flag in flags.split_terminator(',') {
                match flag {
                    "no-writes" => right = Right::Read,
                    "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                    _ => {
                        return Err(Reply::error(format_args!(
                            "Unexpected flag in script shebang: {flag:.128}"
                        )));
                    }
                }
            }
        }
        Ok(Some(right))
    }

    pub(super) fn run(&self, key: &mut Key, engine: &dyn ScriptEngine) -> Outcome {
        let mut keys = Keys(self.key.iter().map(|name| (name.clone(), key.clone())).collect());
        let result = self.run_on(&mut keys, self.key.as_slice(), key.now, engine);
        let reply = result.inspect_err(|refusal| key.refusal = Some(refusal.clone()))?;
        if let Some((_, draft)) = keys.0.pop() {
            *key = draft;
        }
        Ok(reply)
    }

    /// Runs the script on those of `keys` that it has `declared`. After an error, which is a refusal by Atoll, they must be discarded.
    pub(super) fn run_on(
        &self,
        keys: &mut Keys,
        declared: &[Bytes],
        now: WallTime,
        engine: &dyn ScriptEngine,
    ) -> Outcome {
        let right = match Self::header(&self.source) {
            Ok(Some(flagged)) if flagged > self.right => {
                return Ok(Reply::error(
                    "Can not execute a script with write flag using *_ro command.",
                ));
            }
            Ok(flagged) => flagged.unwrap_or(self.right),
            Err(error) => return Ok(error),
        };
        let (mut refusal, mut outbox) = (None, Outbox::default());
        let reply = engine.run_with_keys(self, declared, &mut |words| {
            let reply = match words {
                [name, args @ ..] if name.eq_ignore_ascii_case(b"publish") => {
                    outbox.publish(args, right, engine)
                }
                _ => call(keys, declared, words, right, now),
            };
            reply.unwrap_or_else(|refused| refusal.get_or_insert(refused).clone())
        });
        if seeded_bug(Mutant::StoppedScriptPublishes) && reply.is_err() {
            return Err(outbox.attach_to(reply.unwrap_or_else(|stopped| stopped)));
        }
        // If Atoll refused a command that Redis would have run, discard all of the script's writes instead of applying only some.
        let reply = reply?;
        refusal.map_or_else(|| Ok(outbox.attach_to(reply)), Err)
    }
}

impl Outbox {
    /// Runs `PUBLISH`. The error is a refusal by Atoll.
    fn publish(&mut self, args: &[Bytes], right: Right, engine: &dyn ScriptEngine) -> Outcome {
        let [channel, payload] = args else { return Ok(wrong_arity()) };
        if right == Right::Read {
            return Ok(read_only());
        }
        self.bytes += MESSAGE_OVERHEAD_BYTES + channel.len() + payload.len();
        if self.bytes > MESSAGES_BYTES_MAX {
            return Err(Reply::error(
                "the script publishes more than 1 MiB, and had no effect; publish less, or outside the script",
            ));
        }
        let subscribers = engine.subscribers(channel)?;
        self.messages.push([channel.clone(), payload.clone()]);
        Ok(Reply::Integer(subscribers.cast_signed()))
    }

    fn attach_to(self, reply: Reply) -> Reply {
        if self.messages.is_empty() {
            return reply;
        }
        Reply::Publishing(Box::new(Publishing { reply, messages: self.messages }))
    }
}

fn wrong_arity() -> Reply {
    Reply::error("Wrong number of args calling Redis command from script")
}

fn read_only() -> Reply {
    Reply::error("Write commands are not allowed from read-only scripts.")
}

/// Runs one command of a script. The error is a refusal by Atoll.
fn call(
    keys: &mut Keys,
    declared: &[Bytes],
    words: &[Bytes],
    right: Right,
    now: WallTime,
) -> Outcome {
    let Some((name, args)) = words.split_first() else {
        return Ok(Reply::error("Please specify at least one argument for this redis lib call"));
    };
    let Some(((names, needed), arity)) = keys_of(words).zip(arity_of(name)) else {
        return match (&*name.to_ascii_lowercase(), args) {
            (b"time", []) => Ok(Reply::time(now)),
            (b"ping", []) => Ok(Reply::status("PONG")),
            (b"ping" | b"echo", [text]) => Ok(Reply::Bulk(text.clone())),
            _ => Err(Reply::error(format_args!(
                "Unknown Redis command called from script: '{:.64}'; scripts can call the supported commands on their keys, PUBLISH and TIME",
                String::from_utf8_lossy(name)
            ))),
        };
    };
    if !accepts_count(arity, words.len()) {
        return Ok(wrong_arity());
    }
    if needed > right {
        return Ok(read_only());
    }
    if !names.iter().all(|name| declared.contains(name)) {
        return Err(Reply::error(
            "the script uses an undeclared key, and had no effect; keys are on different nodes, so pass every key in KEYS",
        ));
    }
    let missing: Vec<_> = names.iter().filter(|name| !keys.key(name).exists()).collect();
    let reply = keys.run(words).unwrap_or_else(|error| error);
    for name in missing {
        // A new key takes space even if its value is empty, so `Rules::without_growth` must refuse it.
        let key = keys.key(name);
        if key.exists() {
            key.check_size(1)?;
        }
    }
    keys.take_refusal().map_or(Ok(reply), Err)
}
