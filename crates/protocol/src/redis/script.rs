//! Lua scripts on their declared keys. The interpreter is outside this crate, behind [`ScriptEngine`].
//!
//! Invariant: a script that Atoll stops has no effect. One that fails by itself keeps its earlier writes, as in Redis.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::accepts_count;
use super::across::{Keys, arity_of, keys_of};
use crate::time::WallTime;
use crate::topology::Right;
use crate::types::reply::Outcome;
use crate::types::{Key, Reply};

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

    /// Checks the syntax of a script.
    ///
    /// # Errors
    /// The reply if it cannot be run.
    fn compile(&self, source: &[u8]) -> Result<(), Reply>;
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
        let mut refusal = None;
        let reply = engine.run_with_keys(self, declared, &mut |words| {
            call(keys, declared, words, right, now)
                .unwrap_or_else(|refused| refusal.get_or_insert(refused).clone())
        })?;
        // If Atoll refused a command that Redis would have run, discard all of the script's writes instead of applying only some.
        refusal.map_or(Ok(reply), Err)
    }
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
                "Unknown Redis command called from script: '{:.64}'; scripts can call the supported commands on their keys, and TIME",
                String::from_utf8_lossy(name)
            ))),
        };
    };
    if !accepts_count(arity, words.len()) {
        return Ok(Reply::error("Wrong number of args calling Redis command from script"));
    }
    if needed > right {
        return Ok(Reply::error("Write commands are not allowed from read-only scripts."));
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
