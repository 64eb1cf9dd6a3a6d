//! `atoll edit`: changes a map, set or sorted set, and prints the sums of its additions.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use atoll_client::{Edit, Edited, ErrorCode, FieldEdit, ValueType};
use atoll_protocol::units::parse_positive_span;
use bytes::Bytes;
use clap::{Args, ValueEnum};
use serde_json::json;

use super::print::print_set;
use super::session::{RequestTarget, SessionFile};
use super::{KeyArgs, OnceArg, trace};
use crate::cli::common::key_bytes;
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::{Console, Format, brief};

#[derive(Debug, Args)]
pub(in crate::cli) struct EditArgs {
    #[command(flatten)]
    at: KeyArgs,
    /// Type of the collection [default: set with --insert, map with --set or --add, otherwise the key's type]
    #[arg(long = "type", value_enum, ignore_case = true, value_name = "TYPE")]
    collection: Option<Collection>,
    #[command(flatten)]
    changes: FieldArgs,
    /// Time to live if this creates the key; an existing one keeps its expiry [default: the keyspace's TTL]
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    ttl: Option<Duration>,
    /// Extend the key's TTL to at least this, for sliding expiry; a new key gets it too, and a key without a TTL keeps none
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    renew_ttl: Option<Duration>,
    #[command(flatten)]
    once: OnceArg,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Collection {
    #[value(alias = "hash")]
    Map,
    Set,
    #[value(alias = "sorted-set")]
    Zset,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct FieldArgs {
    /// Remove a field or member
    #[arg(long, value_name = "FIELD")]
    remove: Vec<OsString>,
    /// Insert a member into a set
    #[arg(long, value_name = "MEMBER")]
    insert: Vec<OsString>,
    /// Set a field of a map, or a score in a sorted set; the field ends at the first `=`
    #[arg(long, value_name = "FIELD=VALUE")]
    set: Vec<OsString>,
    /// Add to a field or score; the amount may be negative or fractional
    #[arg(long, value_name = "FIELD=N")]
    add: Vec<OsString>,
}

/// `atoll edit`.
pub(in crate::cli) async fn edit(args: EditArgs, console: &mut Console) -> Result<(), Error> {
    let EditArgs { at: KeyArgs { key, how: at }, collection, changes, ttl, renew_ttl, once } = args;
    let (value_type, fields) = (changes.value_type(collection)?, changes.fields()?);
    let session = at.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&at.connect, &at.keyspace.keyspace).await?;
    let target = RequestTarget::new(&client, &at.keyspace.keyspace, session);
    let (key, id, traced) =
        (key_bytes(key), once.announce(console), trace(at.trace, &client, console));
    let edit_as = |value_type: ValueType| {
        let mut edit = target.keyspace.edit(&key, value_type, fields.clone());
        edit = ttl.into_iter().fold(edit, Edit::ttl);
        edit = renew_ttl.into_iter().fold(edit, Edit::renew_ttl);
        edit = id.into_iter().fold(edit, Edit::once);
        edit = at.level.into_iter().fold(edit, Edit::level);
        traced.into_iter().fold(edit, Edit::trace)
    };
    let mut result = edit_as(value_type).await;
    if collection.is_none() && changes.remove.len() == fields.len() {
        // Removals fit every type, and an edit of the wrong type has no effect.
        for other in [ValueType::Set, ValueType::SortedSet] {
            if result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::WrongType)) {
                result = edit_as(other).await;
            }
        }
    }
    let edited = result.map_err(|error| match error.code() {
        Some(ErrorCode::WrongType) if collection.is_none() => Error::usage(
            format!("the key does not hold a {}; nothing was written", value_type.name()),
            "name its type with --type map, set or zset; `atoll get KEY` shows it",
        ),
        _ => Error::write(error),
    })?;
    target.save()?;
    client.close().await;
    if edited.is_repeat() {
        console.talk("this request ID was already counted; nothing was added");
    }
    print_edited(&edited, at.output, console)
}

impl FieldArgs {
    /// The type that was named or is implied, if it takes all the changes.
    fn value_type(&self, named: Option<Collection>) -> Result<ValueType, Error> {
        let implied = if self.insert.is_empty() { Collection::Map } else { Collection::Set };
        match named.unwrap_or(implied) {
            Collection::Map if self.insert.is_empty() => Ok(ValueType::Hash),
            Collection::Zset if self.insert.is_empty() => Ok(ValueType::SortedSet),
            Collection::Set if self.set.is_empty() && self.add.is_empty() => Ok(ValueType::Set),
            _ => Err(Error::usage(
                "these options belong to different types of collection",
                "a set takes --insert and --remove; a map or zset takes --set, --add and --remove",
            )),
        }
    }

    /// The changes, in the order in which they apply.
    fn fields(&self) -> Result<Vec<(Bytes, FieldEdit)>, Error> {
        let removed = self.remove.iter().map(|field| (bytes(field), FieldEdit::Remove));
        let inserted =
            self.insert.iter().map(|member| (bytes(member), FieldEdit::Set(Bytes::new())));
        let mut fields: Vec<_> = removed.chain(inserted).collect();
        for pair in &self.set {
            let (field, value) = split(pair, "--set FIELD=VALUE")?;
            fields.push((field, FieldEdit::Set(value)));
        }
        for pair in &self.add {
            let (field, amount) = split(pair, "--add FIELD=N")?;
            fields.push((field, FieldEdit::Add(amount)));
        }
        Ok(fields)
    }
}

fn bytes(argument: &OsStr) -> Bytes {
    Bytes::copy_from_slice(argument.as_bytes())
}

/// Splits `pair` at its first `=`. The error recommends `form`.
fn split(pair: &OsStr, form: &str) -> Result<(Bytes, Bytes), Error> {
    let pair: Bytes = bytes(pair);
    let Some(at) = pair.iter().position(|byte| *byte == b'=') else {
        return Err(Error::usage(
            format!("`{}` has no `=`", brief(&pair)),
            format!("write {form}"),
        ));
    };
    Ok((pair.slice(..at), pair.slice(at + 1..)))
}

fn print_edited(edited: &Edited, output: Format, console: &mut Console) -> Result<(), Error> {
    let (sums, written) = (edited.sums(), edited.written());
    match output {
        Format::Table if sums.is_empty() && written.acked() == 0 && written.version().is_none() => {
            console.data("unchanged")
        }
        Format::Table if sums.is_empty() => print_set(written, output, console),
        Format::Table | Format::Raw => sums.iter().try_for_each(|sum| console.data(sum)),
        Format::Context => console.data(written.context().to_base64url()),
        Format::Json => console.json(
            &json!({"sums": sums, "repeated": edited.is_repeat(), "version": written.version()}),
        ),
    }
}
