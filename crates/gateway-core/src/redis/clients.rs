//! `CLIENT`: the name of a connection, and the list of connections.
//!
//! Invariant: a client sees only connections that have its own identity.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use atoll_protocol::identity::Role;
use atoll_protocol::types::{Reply, number};
use bytes::Bytes;

use super::encode::Version;
use super::plan::{Plan, Planned, subcommand, unknown_subcommand};
use super::{Redis, no_auth};
use crate::connections::Listed;
use crate::pipeline::Context;

/// The longest name of a connection or a library.
const NAME_BYTES_MAX: usize = 256;

pub(super) fn client(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let (name, values) = subcommand(args);
    Ok(Plan::Reply(match (&*name, values) {
        (b"id", []) => Reply::Integer(context.slot.id().cast_signed()),
        (b"getname", []) => {
            let name = context.slot.details().name.clone();
            if name.is_empty() { Reply::Null } else { Reply::Bulk(name) }
        }
        (b"setname", [new]) => {
            context.slot.details().name = checked_name(new)?;
            Reply::OK
        }
        (b"setinfo", [attribute, value]) => {
            // An attribute that cannot be listed is ignored, because an error would fail the client's handshake.
            match (&*attribute.to_ascii_lowercase(), checked_name(value)) {
                (b"lib-name", Ok(value)) => {
                    context.flow.lock().note_library(&value);
                    context.slot.details().library_name = value;
                }
                (b"lib-ver", Ok(value)) => context.slot.details().library_version = value,
                _ => {}
            }
            Reply::OK
        }
        (b"info", []) => {
            record(redis, context, "client|info");
            Reply::text(describe(&context.slot.listed()))
        }
        (b"list", filter) => {
            record(redis, context, "client|list");
            let mut reply =
                Reply::text(String::from_iter(list(context, filter)?.iter().map(describe)));
            context.memory.share().charge(&mut reply);
            reply
        }
        _ => unknown_subcommand(&name, "CLIENT ID, INFO, LIST, GETNAME, SETNAME and SETINFO"),
    }))
}

/// Updates what `CLIENT LIST` shows of this connection.
pub(super) fn record(redis: &Redis, context: &Context, command: &'static str) {
    let mut details = context.slot.details();
    details.last_command = Some(command);
    details.database = redis.database.number().unwrap_or(details.database);
    details.is_resp3 = redis.version == Version::Resp3;
    details.queued = redis.transaction.queued();
}

pub(super) fn checked_name(name: &[u8]) -> Result<Bytes, Reply> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Reply::error(format_args!("a client name has at most {NAME_BYTES_MAX} bytes")));
    }
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(Reply::error(
            "Client names cannot contain spaces, newlines or special characters.",
        ));
    }
    Ok(Bytes::copy_from_slice(name))
}

fn list(context: &Context, filter: &[Bytes]) -> Result<Vec<Listed>, Reply> {
    let mut all = context.slot.connections().list(context.identity().ok_or_else(no_auth)?);
    let (option, values) = subcommand(filter);
    match (&*option, values) {
        _ if filter.is_empty() => {}
        (b"type", [name]) => match &*name.to_ascii_lowercase() {
            b"normal" => all.retain(|listed| listed.details.subscriptions() == 0),
            b"pubsub" => all.retain(|listed| listed.details.subscriptions() > 0),
            b"master" | b"replica" | b"slave" => all.clear(),
            _ => {
                return Err(Reply::error(format_args!(
                    "Unknown client type '{:.128}'",
                    String::from_utf8_lossy(name)
                )));
            }
        },
        (b"id", [_, ..]) => {
            let ids: Option<BTreeSet<u64>> = values.iter().map(|id| number::parse(id)).collect();
            let ids = ids.ok_or_else(|| Reply::error("Invalid client ID"))?;
            all.retain(|listed| ids.contains(&listed.id));
        }
        _ => return Err(Reply::syntax_error()),
    }
    Ok(all)
}

fn describe(Listed { id, age, idle, details }: &Listed) -> String {
    let address = |address: Option<SocketAddr>| {
        address.map(|address| address.to_string()).unwrap_or_default()
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let flags = match (details.subscriptions(), details.queued) {
        (0, None) => "N",
        (0, Some(_)) => "x",
        (_, None) => "P",
        (_, Some(_)) => "Px",
    };
    let user = match details.identity.as_ref().map(|identity| &identity.role) {
        Some(Role::Client { name } | Role::Admin { name }) => name.as_str(),
        _ => "",
    };
    let fields = [
        ("id", id.to_string()),
        ("addr", address(details.remote)),
        ("laddr", address(details.local)),
        ("name", text(&details.name)),
        ("age", age.as_secs().to_string()),
        ("idle", idle.as_secs().to_string()),
        ("flags", flags.to_owned()),
        ("db", details.database.to_string()),
        ("sub", details.channels.to_string()),
        ("psub", details.patterns.to_string()),
        ("multi", details.queued.map_or_else(|| "-1".to_owned(), |count| count.to_string())),
        ("cmd", details.last_command.unwrap_or("NULL").to_owned()),
        ("user", user.to_owned()),
        ("resp", if details.is_resp3 { "3" } else { "2" }.to_owned()),
        ("lib-name", text(&details.library_name)),
        ("lib-ver", text(&details.library_version)),
    ];
    fields.map(|(name, value)| format!("{name}={value}")).join(" ") + "\n"
}
