//! The Redis gateway (`docs/clients/redis.md`). Commands on keys are functions in `protocol::redis`; all others are in `table.rs`.
//!
//! Invariant: no command but `QUIT` closes the connection, unless it breaks the protocol.

mod manual;
mod table;
mod native;
mod info;
mod server;
mod scripts;
mod keyspace;
mod transaction;
mod session;
mod clients;
mod pubsub;
mod selection;
mod plan;
mod encode;
pub(crate) mod parse;

use std::sync::Arc;
use std::task::{self, Poll};

use atoll_node::request::service::Closed;
use atoll_node::server::config::GatewayConfig;
use atoll_protocol::redis::{AcrossCommand, Call, Command, accepts_count};
use atoll_protocol::types::Reply;
use bytes::{Bytes, BytesMut};

use crate::pipeline::{Context, Database, Pending, Protocol, Response, Then};
use encode::{Format, Version};
use parse::{COMMAND_BYTES_MAX, Parsed, Parser, WORD_BYTES};
use plan::{Plan, Planned};
use pubsub::Subscriptions;
use selection::Selection;
use table::{Builtin, InMulti};
use transaction::Transaction;

pub use manual::command_table;

/// The size limit of a command before the login.
const ANONYMOUS_BYTES_MAX: usize = 4 << 10;

/// One connection.
pub(crate) struct Redis {
    config: Arc<GatewayConfig>,
    parser: Parser,
    version: Version,
    database: Selection,
    subscriptions: Subscriptions,
    transaction: Transaction,
}

impl Protocol for Redis {
    type Format = Format;

    const REPEATS_PIPELINES: bool = true;

    fn next(&mut self, input: &mut BytesMut, context: &mut Context) -> Option<Response<Format>> {
        let limit =
            if context.is_authenticated() { COMMAND_BYTES_MAX } else { ANONYMOUS_BYTES_MAX };
        let (name, planned) = match self.parser.next(input, limit)? {
            Parsed::Command(words) => self.dispatch(words, context),
            Parsed::TooLarge if !context.is_authenticated() => ("other", Err(no_auth())),
            Parsed::TooLarge => ("other", Err(too_large())),
            Parsed::Malformed(problem) => (
                "other",
                Ok(Plan::closing(Reply::error(format_args!("Protocol error: {problem}")))),
            ),
        };
        let format = match planned {
            Ok(Plan::Pushes(_)) => Format::Pushes(self.version),
            _ => Format::Reply(self.version),
        };
        let (reply, then) = match planned {
            Ok(plan) => plan.begin(context),
            Err(refusal) => {
                self.transaction.abort();
                (Pending::Ready(refusal), Then::Continue)
            }
        };
        // Once for a pipeline is enough.
        if input.is_empty() || then == Then::Wait {
            clients::record(self, context, name);
        }
        Some(Response { name, format, reply, then })
    }

    fn poll_push(&mut self, cx: &mut task::Context<'_>) -> Poll<(Format, Reply)> {
        self.subscriptions.poll_message(cx).map(|message| (Format::Push(self.version), message))
    }

    fn poll_closed(&mut self, cx: &mut task::Context<'_>) -> Poll<Closed> {
        self.subscriptions.poll_closed(cx)
    }

    fn held_bytes(&self) -> usize {
        self.parser.held_bytes() + self.transaction.held_bytes()
    }

    fn error_format(&self) -> Format {
        Format::Reply(self.version)
    }

    fn encode(format: &Format, reply: &Reply, output: &mut BytesMut) {
        format.encode(reply, output);
    }
}

impl Redis {
    pub(crate) fn new(config: Arc<GatewayConfig>) -> Self {
        Self {
            config,
            parser: Parser::default(),
            version: Version::default(),
            database: Selection::default(),
            subscriptions: Subscriptions::default(),
            transaction: Transaction::default(),
        }
    }

    /// The name of the command in `words`, and its execution plan.
    fn dispatch(&mut self, words: Vec<Bytes>, context: &mut Context) -> (&'static str, Planned) {
        let Some((name, args)) = words.split_first() else {
            return ("other", Err(Reply::syntax_error()));
        };
        if let Some(command) = Command::named(name) {
            let database = self
                .admit(command.name, command.arity, words.len(), context)
                .and_then(|()| self.database.open(context));
            let plan = database.and_then(|database| Plan::of_command(command, words, database));
            return (command.name, plan.and_then(|plan| self.transaction.queue(plan)));
        }
        let Some(builtin) = Builtin::named(name) else {
            let Some(command) = AcrossCommand::named(name) else {
                return ("other", table::unknown(name, args));
            };
            return (command.name, self.plan_across(command, words, context));
        };
        let admitted = self.admit(builtin.name, builtin.arity, words.len(), context);
        let planned = admitted.and_then(|()| self.run(builtin, args, context));
        if planned.is_err() && builtin.name == "select" {
            self.database.refuse(args);
        }
        (builtin.name, planned)
    }

    fn plan_across(
        &mut self,
        command: &AcrossCommand,
        words: Vec<Bytes>,
        context: &mut Context,
    ) -> Planned {
        self.admit(command.name, command.arity, words.len(), context)?;
        let database = self.database.open(context)?;
        if !database.has_transactions() {
            return Err(Reply::error(format_args!(
                "'{}' is not supported {}",
                command.name,
                plan::no_transactions(&database)
            )));
        }
        self.transaction.queue(Plan::across(database, Call::Command(words))?)
    }

    fn run(&mut self, builtin: &Builtin, args: &[Bytes], context: &mut Context) -> Planned {
        match builtin.in_multi {
            InMulti::Queued => {
                (builtin.run)(self, context, args).and_then(|plan| self.transaction.queue(plan))
            }
            InMulti::Refused if self.transaction.is_open() => Err(Reply::error(format_args!(
                "'{}' cannot be part of a transaction; send it outside MULTI",
                builtin.name
            ))),
            InMulti::Refused | InMulti::Runs => (builtin.run)(self, context, args),
        }
    }

    fn admit(&self, name: &str, arity: i8, words: usize, context: &Context) -> Result<(), Reply> {
        if !accepts_count(arity, words) {
            return Err(Reply::wrong_arity(name));
        }
        if !context.is_authenticated() && !matches!(name, "auth" | "hello" | "quit" | "reset") {
            return Err(no_auth());
        }
        if self.is_in_subscribed_mode() { pubsub::check_allowed(name) } else { Ok(()) }
    }

    /// The database whose channels it uses. As in Redis, `SELECT` does not change the channels of a subscriber.
    fn channels(&self, context: &mut Context) -> Result<Arc<Database>, Reply> {
        let subscribed = self.subscriptions.database();
        let number = subscribed.map_or_else(|| self.database.for_channels(context), Ok)?;
        context.database(number)
    }

    /// When the command after a [deferred](Plan::Deferred) one begins. A subscriber gets its own message before it can unsubscribe.
    fn after_deferred(&self, context: &mut Context) -> Then {
        let is_ordered = self.channels(context).is_ok_and(|database| database.is_ordered());
        if is_ordered || self.subscriptions.is_active() { Then::Wait } else { Then::Continue }
    }

    /// In RESP2, a subscriber cannot tell replies from messages, so most commands are refused.
    fn is_in_subscribed_mode(&self) -> bool {
        self.version == Version::Resp2 && self.subscriptions.is_active()
    }
}

fn too_large() -> Reply {
    Reply::error(format_args!(
        "the command has too many arguments or is too large: its arguments, plus {WORD_BYTES} bytes for each, exceed {} MiB; split it (a key with its value has at most 1 MiB)",
        COMMAND_BYTES_MAX >> 20
    ))
}

fn no_auth() -> Reply {
    Reply::Error("NOAUTH Authentication required.".to_owned())
}
