//! The memcached gateway (`docs/clients/memcached.md`): three codecs over the functions of `protocol::redis::cache`. One port is one database.

mod stats;
pub(crate) mod codec;

use atoll_protocol::redis::{Operation, Step};
use atoll_protocol::types::Reply;
use bytes::BytesMut;

use crate::pipeline::{Context, Error, Pending, Protocol, Response, Then};
use codec::{Action, Format, Parser, Request};

/// The release whose behavior clients may expect. Dalli checks it before it uses meta commands.
const VERSION: &str = "1.6.18";

/// The error for a connection without credentials.
const NO_AUTH: &str =
    "NOAUTH unauthenticated; use a client certificate or SASL, or set gateway.memcached_client";

/// One connection.
pub(crate) struct Memcached {
    database: u16,
    parser: Parser,
}

impl Protocol for Memcached {
    type Format = Format;

    const REPEATS_PIPELINES: bool = false;

    fn next(&mut self, input: &mut BytesMut, context: &mut Context) -> Option<Response<Format>> {
        let Request { action, format } = self.parser.next(input)?;
        let (name, then) = match &action {
            Action::Keys(command, _) => (command.requirement().1, Then::Continue),
            Action::Flush => ("flush_all", Then::Wait),
            Action::Login(_) => ("auth", Then::Wait),
            Action::Stats(_) => ("other", Then::Wait),
            Action::Close(_) => ("other", Then::Close),
            Action::Reply(_) | Action::Version => ("other", Then::Continue),
        };
        Some(Response {
            name,
            format,
            reply: self.begin(action, context).unwrap_or_else(Pending::Ready),
            then,
        })
    }

    fn held_bytes(&self) -> usize {
        0
    }

    fn error_format(&self) -> Format {
        self.parser.error_format()
    }

    fn encode(format: &Format, reply: &Reply, output: &mut BytesMut) {
        format.encode(reply, output);
    }
}

impl Memcached {
    pub(crate) fn new(database: u16) -> Self {
        Self { database, parser: Parser::default() }
    }

    fn begin(&self, action: Action, context: &mut Context) -> Result<Pending, Reply> {
        Ok(Pending::Ready(match action {
            Action::Reply(reply) | Action::Close(reply) => reply,
            Action::Version => Reply::text(VERSION),
            Action::Login(plain) => {
                let mut parts = plain.splitn(3, |byte| *byte == 0).skip(1);
                // SASL libraries append a realm.
                let name = parts.next().and_then(|name| name.split(|byte| *byte == b'@').next());
                context.log_in(name.unwrap_or_default(), parts.next().unwrap_or_default())?;
                Reply::text("Authenticated")
            }
            _ if !context.is_authenticated() => Reply::Error(NO_AUTH.to_owned()),
            Action::Stats(group) => return Ok(stats::report(group, self.database, context)),
            Action::Flush => {
                let database = context.database(self.database)?;
                return Ok(Pending::lazy(async move { database.flush().await }));
            }
            Action::Keys(command, keys) => {
                let (database, step) =
                    (context.database(self.database)?, Step::Cache(Box::new(command)));
                keys.iter().try_for_each(|key| database.check(key, &step))?;
                let keys = match <[_; 1]>::try_from(keys) {
                    Ok([key]) => {
                        return Ok(context.lanes.submit(&database, key, Operation::Single(step)));
                    }
                    Err(keys) => keys,
                };
                let steps = keys.into_iter().map(|key| (key, step.clone()));
                return Ok(Pending::all(context.lanes.submit_parts(&database, steps), |items| {
                    let items = items.into_iter().map(|item| item.and_then(Error::check));
                    items.collect::<Result<_, _>>().map(Reply::Array)
                }));
            }
        }))
    }
}
