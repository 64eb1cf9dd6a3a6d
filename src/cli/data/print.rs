//! What `put`, `get` and `delete` print, in each format.
//!
//! Invariants
//! - As JSON, keys and values that are UTF-8 are text (`key`, `value`), all others base64 (`key_base64`,
//!   `value_base64`); nothing is ever replaced or cut.
//! - A table may cut a value; then stderr says so.

use atoll_client::{Collection, Context, Deleted, Value, ValueType, Version, Versions, Written};
use atoll_gateway::{Elements, score_text};
use atoll_protocol::ids::Name;
use atoll_protocol::limits::{SIBLINGS_MAX, SIBLINGS_WARN};
use atoll_protocol::types::encode_collection;
use atoll_rows::readable;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use super::scan::Shown;
use crate::cli::exit::Error;
use crate::cli::output::{
    Align, Columns, Console, Format, NOTHING, brief, columns, escape, is_cut, moment,
};

/// Says that a key has siblings, which are easily overlooked, and warns when their number comes near the limit.
pub(super) fn warn_of_siblings(written: &Written, console: &mut Console) {
    let count = usize::from(written.siblings());
    if count <= 1 {
        return;
    }
    console.talk(format!(
        "warning: the key has {count} values now, which were written without knowledge of each other: `atoll set` writes \
         over all of them; to merge them, get the key, and put with the context of that get"
    ));
    if count >= SIBLINGS_WARN {
        console.talk(format!(
            "WARNING: at {SIBLINGS_MAX} values every put without a context is refused; {count} is too many already"
        ));
    }
}

/// What a put or delete prints as JSON.
#[derive(Serialize)]
struct WrittenJson<'a> {
    /// Of a delete: whether there was anything to delete.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    acked: u16,
    held: u16,
    siblings: u16,
    /// Only in a serial keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<Version>,
    #[serde(serialize_with = "as_text")]
    context: &'a Context,
}

/// What a get prints as JSON.
#[derive(Serialize)]
struct FoundJson<'a> {
    keyspace: &'a Name,
    #[serde(flatten)]
    key: KeyText,
    values: Vec<ValueJson>,
    /// Only in a serial keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<Version>,
    #[serde(serialize_with = "as_text")]
    context: &'a Context,
}

/// One of several keys as JSON.
#[derive(Serialize)]
pub(super) struct ItemJson<'a> {
    keyspace: &'a Name,
    #[serde(flatten)]
    key: KeyText,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<ValueJson>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    /// Only in a serial keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<Version>,
}

/// One value of a get as JSON.
#[derive(Serialize)]
struct ValueJson {
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    collection: Option<&'static str>,
    #[serde(flatten)]
    value: ValueText,
    /// The contents of a collection, as over HTTP.
    #[serde(skip_serializing_if = "Option::is_none")]
    elements: Option<Elements>,
    bytes: usize,
    written_at: String,
    expires_at: Option<String>,
    dot: String,
}

/// A key in JSON: text if it is text.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum KeyText {
    Key(String),
    KeyBase64(String),
}

/// A value in JSON: text if it is text.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum ValueText {
    Value(String),
    ValueBase64(String),
}

fn as_text<S: serde::Serializer>(context: &&Context, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(context)
}

/// The answer to a set: nothing that follows needs its context.
pub(super) fn print_set(
    written: &Written,
    output: Format,
    console: &mut Console,
) -> Result<(), Error> {
    if output == Format::Table {
        let version =
            written.version().map(|version| format!(", version {version}")).unwrap_or_default();
        return console.data(format!("stored{}{version}", held_by(written)));
    }
    print_written(written, output, console)
}

/// The error of a write. With JSON output, the state on which a condition has failed is printed for scripts.
pub(super) fn failed_write(
    error: atoll_client::Error,
    output: Format,
    console: &mut Console,
) -> Error {
    let current = match &error {
        atoll_client::Error::ConditionFailed { current } => {
            json!({"applied": false, "version": current})
        }
        atoll_client::Error::OutOfBounds { current } => json!({"applied": false, "value": current}),
        _ => return Error::write(error),
    };
    if output == Format::Json {
        // A closed pipe must not turn the failure into exit code 0.
        _ = console.json(&current);
    }
    Error::write(error)
}

/// Where a write is.
fn held_by(written: &Written) -> String {
    let plural = |count: u16| if count == 1 { "" } else { "s" };
    let (acked, held) = (written.acked(), written.held());
    let for_others = match held {
        0 => String::new(),
        _ => format!(", and on {held} other node{} for replicas that are away", plural(held)),
    };
    format!(" on {acked} replica{}{for_others}", plural(acked))
}

/// The answer to a put.
pub(super) fn print_written(
    written: &Written,
    output: Format,
    console: &mut Console,
) -> Result<(), Error> {
    if output == Format::Table && written.version().is_some() {
        return print_set(written, output, console);
    }
    let context = written.context();
    let (acked, held, siblings) = (written.acked(), written.held(), written.siblings());
    print(
        &WrittenJson { deleted: None, version: written.version(), acked, held, siblings, context },
        output,
        console,
    )
}

/// The answer to a delete.
pub(super) fn print_deleted(
    deleted: &Deleted,
    output: Format,
    console: &mut Console,
) -> Result<(), Error> {
    if output == Format::Table {
        return match deleted {
            Deleted::Marked(written) => console.data(format!("deleted{}", held_by(written))),
            Deleted::Nothing { .. } => Ok(()),
        };
    }
    let context = deleted.context();
    let (is_deleted, acked, held, siblings) = match deleted {
        Deleted::Marked(written) => (true, written.acked(), written.held(), written.siblings()),
        Deleted::Nothing { .. } => (false, 0, 0, 0),
    };
    let deleted = Some(is_deleted);
    print(&WrittenJson { deleted, version: None, acked, held, siblings, context }, output, console)
}

fn print(written: &WrittenJson<'_>, output: Format, console: &mut Console) -> Result<(), Error> {
    match output {
        Format::Table => {
            // Only a sloppy write has any.
            let held = Some(("HELD", written.held)).filter(|(_, held)| *held > 0);
            let numbers =
                [Some(("ACKED", written.acked)), held, Some(("SIBLINGS", written.siblings))];
            let numbers: Vec<(&str, u16)> = numbers.into_iter().flatten().collect();
            let columns = numbers.iter().map(|(name, _)| (*name, Align::Right));
            let columns: Vec<_> = columns.chain([("CONTEXT", Align::Left)]).collect();
            let mut table = Columns::new(&columns);
            let cells = numbers.iter().map(|(_, number)| number.to_string());
            table.row(cells.chain([written.context.to_base64url()]));
            console.data(table.render(0))
        }
        Format::Raw | Format::Context => console.data(written.context.to_base64url()),
        Format::Json => console.json(written),
    }
}

/// The answer to a get of `key`. That there is no value, or too many for the format, is an error.
pub(super) fn print_found(
    keyspace: &Name,
    key: &[u8],
    found: &Versions,
    output: Format,
    console: &mut Console,
) -> Result<(), Error> {
    match output {
        Format::Json => console.json(&FoundJson {
            keyspace,
            key: key_text(key),
            values: found.values().iter().map(value_json).collect(),
            context: found.context(),
            version: found.version(),
        })?,
        Format::Table if !found.is_none() => print_table(found, console)?,
        Format::Table => {}
        Format::Context => console.data(found.context().to_base64url())?,
        Format::Raw => match found {
            Versions::One { value, .. } if value.value_type().is_collection() => {
                let (key, name) = (brief(key), value.value_type().name());
                let what = format!("`{key}` holds a {name}, but raw output needs a string");
                return Err(Error::usage(what, "get it as a table or as JSON"));
            }
            Versions::One { value, .. } => console.bytes(value.bytes())?,
            Versions::Many { values, .. } => {
                let what = format!(
                    "`{}` has {} siblings, but raw output needs a single value",
                    brief(key),
                    values.len()
                );
                let fix = "get it as a table or as JSON, merge the values, and put with the context of that get";
                return Err(Error::Siblings { what, fix: fix.to_owned() });
            }
            Versions::None { .. } => {}
        },
    }
    if found.is_none() {
        let what = format!("`{}` has no value in keyspace `{keyspace}`", brief(key));
        return Err(Error::NotFound { what });
    }
    Ok(())
}

/// A key with what is there, as a get of it alone would print it.
pub(super) fn item_json<'a>(
    keyspace: &'a Name,
    (key, versions): (&[u8], &Versions),
    shown: Shown,
) -> ItemJson<'a> {
    let versions = (shown == Shown::Values).then_some(versions);
    ItemJson {
        keyspace,
        key: key_text(key),
        values: versions.map(|versions| versions.values().iter().map(value_json).collect()),
        version: versions.and_then(Versions::version),
        context: versions.map(|versions| versions.context().to_base64url()),
    }
}

/// Several keys with what is there: a row for each value.
pub(super) fn items_table<'a>(
    items: impl Iterator<Item = (&'a [u8], &'a Versions)>,
    shown: Shown,
) -> String {
    if shown != Shown::Values {
        return items.map(|(key, _)| brief(key)).collect::<Vec<_>>().join("\n");
    }
    let mut table = Columns::new(&[
        ("KEY", Align::Left),
        ("VALUE", Align::Left),
        ("BYTES", Align::Right),
        ("EXPIRES", Align::Left),
    ]);
    for (key, versions) in items {
        for value in versions.values() {
            let expires = value.expires_at().map_or_else(|| NOTHING.to_owned(), moment);
            let bytes = value.bytes().len().to_string();
            table.row([brief(key), value_cell(value), bytes, expires]);
        }
    }
    table.render(0)
}

fn print_table(found: &Versions, console: &mut Console) -> Result<(), Error> {
    let elements: Option<String> = found.single().ok().flatten().and_then(elements_table);
    let mut table = Columns::new(&[
        (if elements.is_some() { "TYPE" } else { "VALUE" }, Align::Left),
        ("BYTES", Align::Right),
        ("WRITTEN", Align::Left),
        ("EXPIRES", Align::Left),
        (found.version().map_or("DOT", |_| "VERSION"), Align::Left),
    ]);
    for value in found.values() {
        table.row([
            if elements.is_some() {
                value.value_type().name().to_owned()
            } else {
                value_cell(value)
            },
            value.bytes().len().to_string(),
            moment(value.written_at()),
            value.expires_at().map_or_else(|| NOTHING.to_owned(), moment),
            found.version().map_or_else(|| value.dot().to_string(), |version| version.to_string()),
        ]);
    }
    if found.is_conflict() {
        let count = found.values().len();
        console.data(format!("{count} siblings: written without knowledge of each other"))?;
    }
    console.data(table.render(0))?;
    if let Some(elements) = elements {
        console.data(format!("\n{elements}"))?;
        console.flush()?;
        if elements.contains('…') {
            console.talk("long elements are cut; -o json has them whole");
        }
        return Ok(());
    }
    if found.is_conflict() {
        console.data(format!("context {}", found.context()))?;
    }
    // What follows is about what stands above it.
    console.flush()?;
    if found.values().iter().any(|value| is_cut(&readable(value.value_type(), value.bytes()))) {
        console.talk("not every value is shown as it is; -o json has them whole, -o raw a single one as its bytes");
    }
    if found.is_conflict() {
        console.talk(
            "to keep one value: atoll set KEY VALUE; to merge them while others write: \
             atoll put KEY MERGED --context \"$(atoll get KEY -o context)\"",
        );
    }
    Ok(())
}

/// A row for each element, if `value` is a collection.
fn elements_table(value: &Value) -> Option<String> {
    let single = |elements: Vec<Bytes>| {
        elements.into_iter().map(|element| vec![element]).collect::<Vec<_>>()
    };
    let (mut table, rows): (Columns, Vec<Vec<Bytes>>) = match value.collection()? {
        Collection::SortedSet(members) => return Some(ranking(members.iter().rev())),
        Collection::Hash(fields) => {
            let rows = fields.into_iter().map(|(field, value)| vec![field, value]);
            (columns(&["FIELD", "VALUE"], &[]), rows.collect())
        }
        Collection::Set(members) => (columns(&["MEMBER"], &[]), single(members)),
        Collection::List(elements) => (columns(&["ELEMENT"], &[]), single(elements)),
        _ => return None,
    };
    for row in rows {
        table.row(row.iter().map(|cell| brief(cell)));
    }
    Some(table.render(0))
}

/// A table of the members of a sorted set, which are ordered by rank.
pub(super) fn ranking<'a>(members: impl Iterator<Item = &'a (Bytes, f64)>) -> String {
    let mut table =
        Columns::new(&[("RANK", Align::Right), ("MEMBER", Align::Left), ("SCORE", Align::Right)]);
    for (rank, (member, score)) in members.enumerate() {
        table.row([rank.to_string(), brief(member), score_text(*score)]);
    }
    table.render(0)
}

/// All of `bytes`, with escapes for what is not printable.
pub(super) fn in_full(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), escape)
}

/// A value in a table. A collection is shown as its type and a JSON array, with the highest score first.
fn value_cell(value: &Value) -> String {
    let label = collection_name(value).map(|name| format!("{name} ")).unwrap_or_default();
    let mut data: Bytes = value.bytes().clone();
    if let Some(Collection::SortedSet(members)) = value.collection() {
        let ranked = members
            .into_iter()
            .rev()
            .flat_map(|(member, score)| [member, Bytes::from(score_text(score))]);
        data = encode_collection(ValueType::List, ranked.collect()).unwrap_or(data);
    }
    label + &brief(&readable(value.value_type(), &data))
}

fn key_text(key: &[u8]) -> KeyText {
    match std::str::from_utf8(key) {
        Ok(text) => KeyText::Key(text.to_owned()),
        Err(_) => KeyText::KeyBase64(STANDARD.encode(key)),
    }
}

pub(super) fn collection_name(value: &Value) -> Option<&'static str> {
    value.value_type().is_collection().then(|| value.value_type().name())
}

fn value_json(value: &Value) -> ValueJson {
    let text = match std::str::from_utf8(&readable(value.value_type(), value.bytes())) {
        Ok(text) => ValueText::Value(text.to_owned()),
        Err(_) => ValueText::ValueBase64(STANDARD.encode(value.bytes())),
    };
    ValueJson {
        value: text,
        elements: value.collection().map(Elements::from),
        collection: collection_name(value),
        bytes: value.bytes().len(),
        written_at: moment(value.written_at()),
        expires_at: value.expires_at().map(moment),
        dot: value.dot().to_string(),
    }
}
