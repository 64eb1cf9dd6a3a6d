//! Lua scripts on one key. The interpreter is outside this crate, behind [`ScriptEngine`].
//!
//! Invariant: a script that Atoll stops has no effect. One that fails by itself keeps its earlier writes, as in Redis.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::key::TOO_LARGE;
use super::reply::Outcome;
use super::{Command, Key, KeyPositions, Reply, accepts_count};
use crate::topology::Right;

/// One call of a script.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// Its text.
    pub source: Bytes,
    /// `KEYS[1]`.
    pub key: Option<Bytes>,
    /// `ARGV`.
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
    /// What it answers.
    pub fn refusal() -> Reply {
        Reply::error("Lua scripts are turned off; set gateway.lua = true on all nodes")
    }
}

impl Script {
    pub(super) fn run(&self, key: &mut Key, engine: &dyn ScriptEngine) -> Outcome {
        let (mut draft, mut refusal) = (key.clone(), None);
        let reply = engine.run(self, &mut |words| match self.call(&mut draft, words) {
            Ok(reply) => reply,
            Err(refused) => refusal.get_or_insert(refused).clone(),
        })?;
        // Redis would have run the rest, so half of the script must not stay.
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        assert!(
            self.key.is_some() || draft.stamp() == key.stamp(),
            "only a declared key is written"
        );
        *key = draft;
        Ok(reply)
    }

    /// Runs one command of the script. The error is a refusal by Atoll.
    fn call(&self, key: &mut Key, words: &[Bytes]) -> Outcome {
        let Some((name, args)) = words.split_first() else {
            return Ok(Reply::error(
                "Please specify at least one argument for this redis lib call",
            ));
        };
        let Some(command) = Command::named(name) else {
            return match (&*name.to_ascii_lowercase(), args) {
                (b"time", []) => Ok(Reply::time(key.now)),
                (b"ping", []) => Ok(Reply::status("PONG")),
                (b"ping" | b"echo", [text]) => Ok(Reply::Bulk(text.clone())),
                _ => Err(Reply::error(format_args!(
                    "Unknown Redis command called from script: '{:.64}'; scripts can call the supported commands on their key, and TIME",
                    String::from_utf8_lossy(name)
                ))),
            };
        };
        if !accepts_count(command.arity, words.len()) {
            return Ok(Reply::error("Wrong number of args calling Redis command from script"));
        }
        if command.right > self.right {
            return Ok(Reply::error("Write commands are not allowed from read-only scripts."));
        }
        if args.first() != self.key.as_ref()
            || matches!(command.keys(), KeyPositions::Every(step) if args.len() > step)
        {
            return Err(Reply::error(
                "the script uses an undeclared key, and had no effect; keys are on different nodes, so a script can use only one, KEYS[1]",
            ));
        }
        match Command::run(key, words) {
            Err(Reply::Error(text)) if text.starts_with(TOO_LARGE) => Err(Reply::Error(text)),
            Ok(reply) | Err(reply) => Ok(reply),
        }
    }
}
