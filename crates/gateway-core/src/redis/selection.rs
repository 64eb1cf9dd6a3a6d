//! The database that a connection's commands use.
//!
//! Invariant: after a refused `SELECT`, no command uses the keys of the previous database. Libraries such as ioredis and
//! StackExchange.Redis continue as if it had succeeded.

use std::sync::Arc;

use atoll_protocol::types::{Reply, number};
use bytes::Bytes;

use crate::pipeline::{Context, Database};

/// The outcome of the last `SELECT`.
#[derive(Clone, Copy, Default)]
pub(super) enum Selection {
    /// There was none, which means database 0.
    #[default]
    Initial,
    Selected(u16),
    /// Refused because the database or the grant was missing. Each command checks again.
    Awaited(u16),
    /// Refused for another reason, so it is unclear which database the client means. Has the requested number, if that was valid.
    Refused(Option<u16>),
}

impl Selection {
    /// The number of the database for commands on keys.
    pub(super) fn number(self) -> Result<u16, Reply> {
        match self {
            Self::Initial => Ok(0),
            Self::Selected(number) | Self::Awaited(number) => Ok(number),
            Self::Refused(wanted) => Err(not_selected(wanted)),
        }
    }

    /// Like [`number`](Self::number), but fails while an awaited database is still unavailable.
    pub(super) fn confirm(self, context: &mut Context) -> Result<u16, Reply> {
        if let Self::Awaited(number) = self {
            context.database(number).map_err(|_| not_selected(Some(number)))?;
        }
        self.number()
    }

    /// The database for commands on keys.
    pub(super) fn open(self, context: &mut Context) -> Result<Arc<Database>, Reply> {
        let number = self.confirm(context)?;
        context.database(number)
    }

    /// The number of the database for channels. Some libraries select none for them, and select 0 for their own probes.
    pub(super) fn for_channels(self, context: &mut Context) -> Result<u16, Reply> {
        match self {
            Self::Initial | Self::Awaited(0) | Self::Refused(Some(0)) => {
                Ok(default_for_channels(context))
            }
            Self::Selected(_) | Self::Awaited(_) | Self::Refused(_) => self.confirm(context),
        }
    }

    /// Notes that `SELECT` with `args` was refused. If it named the current database, the client still means that one.
    pub(super) fn refuse(&mut self, args: &[Bytes]) {
        let wanted = parse_number(args).ok();
        if !self.number().is_ok_and(|current| wanted == Some(current)) {
            *self = Self::Refused(wanted);
        }
    }
}

/// The argument of `SELECT`.
pub(super) fn parse_number(args: &[Bytes]) -> Result<u16, Reply> {
    let [text] = args else { return Err(Reply::wrong_arity("select")) };
    u16::try_from(number::integer(text)?).map_err(|_| Reply::error("DB index is out of range"))
}

fn not_selected(wanted: Option<u16>) -> Reply {
    Reply::error(format_args!(
        "no database is selected, because SELECT{} was refused; select a database that `atoll redis list` shows, and that this client has a grant for",
        wanted.map(|number| format!(" {number}")).unwrap_or_default()
    ))
}

/// The client's only database, or else 0.
fn default_for_channels(context: &Context) -> u16 {
    let service = &context.backend.service;
    // Most clients have database 0, and need no list.
    let client = context.identity().filter(|client| service.open(client, 0).is_none());
    match client.map(|client| service.databases(client)).as_deref() {
        Some([only]) => only.database.number,
        _ => 0,
    }
}
