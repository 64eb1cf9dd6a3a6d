//! The Redis gateway (`docs/redis.md`). Commands on keys are functions in `protocol::redis`; all others are in `table.rs`.
//!
//! Invariant: only `QUIT` and a broken protocol close the connection.

mod manual;
mod table;
mod native;
mod server;
mod scripts;
mod keyspace;
mod transaction;
mod session;
mod plan;
mod encode;
pub(crate) mod parse;

use std::sync::Arc;

use atoll_node::server::config::GatewayConfig;
use atoll_protocol::redis::{Command, Reply, accepts_count};
use bytes::{Bytes, BytesMut};

use crate::pipeline::{Context, Pending, Protocol, Response, Then};
use encode::Version;
use parse::{COMMAND_BYTES_MAX, Parsed, Parser};
use plan::{Plan, Planned};
use table::{Builtin, InMulti};
use transaction::Transaction;

pub use manual::command_table;

/// The size limit of a command before the login.
const ANONYMOUS_BYTES_MAX: usize = 4 << 10;

/// One connection.
pub(crate) struct Redis {
    id: u64,
    config: Arc<GatewayConfig>,
    parser: Parser,
    version: Version,
    database: u16,
    name: Bytes,
    transaction: Transaction,
}

impl Protocol for Redis {
    type Format = Version;

    fn next(&mut self, input: &mut BytesMut, context: &mut Context) -> Option<Response<Version>> {
        let limit =
            if context.is_authenticated() { COMMAND_BYTES_MAX } else { ANONYMOUS_BYTES_MAX };
        let (name, planned) = match self.parser.next(input, limit)? {
            Parsed::Command(words) => self.dispatch(words, context),
            Parsed::TooLarge if !context.is_authenticated() => ("other", Err(no_auth())),
            Parsed::TooLarge => (
                "other",
                Err(Reply::error(
                    "the command is too large: the limit is 16 MiB, and 1 MiB for a key with its value; split it",
                )),
            ),
            Parsed::Malformed(problem) => (
                "other",
                Ok(Plan::closing(Reply::error(format_args!("Protocol error: {problem}")))),
            ),
        };
        let (reply, then) = match planned {
            Ok(plan) => plan.begin(context),
            Err(refusal) => {
                self.transaction.abort();
                (Pending::Ready(refusal), Then::Continue)
            }
        };
        Some(Response { name, format: self.version, reply, then })
    }

    fn held_bytes(&self) -> usize {
        self.parser.held_bytes() + self.transaction.held_bytes()
    }

    fn error_format(&self) -> Version {
        self.version
    }

    fn encode(version: &Version, reply: &Reply, output: &mut BytesMut) {
        encode::encode(*version, reply, output);
    }
}

impl Redis {
    pub(crate) fn new(id: u64, config: Arc<GatewayConfig>) -> Self {
        let (parser, version, name, transaction) = Default::default();
        Self { id, config, parser, version, database: 0, name, transaction }
    }

    /// The name of the command in `words`, and its execution plan.
    fn dispatch(&mut self, words: Vec<Bytes>, context: &mut Context) -> (&'static str, Planned) {
        let Some((name, args)) = words.split_first() else {
            return ("other", Err(Reply::syntax_error()));
        };
        if let Some(command) = Command::named(name) {
            let database = admit(command.name, command.arity, words.len(), context)
                .and_then(|()| context.database(self.database));
            let plan = database.and_then(|database| Plan::of_command(command, words, database));
            return (command.name, plan.and_then(|plan| self.transaction.queue(plan)));
        }
        let Some(builtin) = Builtin::named(name) else {
            return ("other", table::unknown(name, args));
        };
        let planned = admit(builtin.name, builtin.arity, words.len(), context).and_then(|()| match builtin.in_multi {
            InMulti::Queued => (builtin.run)(self, context, args).and_then(|plan| self.transaction.queue(plan)),
            InMulti::Refused if self.transaction.is_open() => {
                Err(Reply::error(format_args!("'{}' cannot be part of a transaction, which runs at the replicas of one key; send it outside MULTI", builtin.name)))
            }
            InMulti::Refused | InMulti::Runs => (builtin.run)(self, context, args),
        });
        (builtin.name, planned)
    }
}

fn admit(name: &str, arity: i8, words: usize, context: &Context) -> Result<(), Reply> {
    if !accepts_count(arity, words) {
        return Err(Reply::wrong_arity(name));
    }
    if context.is_authenticated() || matches!(name, "auth" | "hello" | "quit" | "reset") {
        Ok(())
    } else {
        Err(no_auth())
    }
}

fn no_auth() -> Reply {
    Reply::Error("NOAUTH Authentication required.".to_owned())
}
