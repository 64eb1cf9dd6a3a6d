//! Parses a patch, and checks everything that does not depend on the value.

use std::ops::RangeInclusive;

use jsonptr::PointerBuf;

use super::decimal::Decimal;
use super::tree::{Members, Node};
use super::{DEPTH_MAX, OPERATIONS_MAX, PatchError, TEXT_BYTES_MAX};
use crate::json::{self, Text};

/// The levels of a JSON Patch around its values: the array, and the operation.
const ENVELOPE_DEPTH: usize = 2;

/// The values of `op`.
const OPERATIONS: [&str; 7] = ["add", "remove", "replace", "move", "copy", "test", "increment"];

/// A valid patch.
pub(super) enum Parsed<'a> {
    Merge(Node<'a>),
    Operations(Vec<Operation<'a>>),
}

/// An operation of a JSON Patch.
pub(super) struct Operation<'a> {
    pub(super) path: PointerBuf,
    pub(super) verb: Verb<'a>,
}

/// What an operation does at its path.
pub(super) enum Verb<'a> {
    Add(Node<'a>),
    Remove,
    Replace(Node<'a>),
    MoveFrom(PointerBuf),
    CopyFrom(PointerBuf),
    Test(Node<'a>),
    /// The amount and the permitted sums, in fixed point.
    Increment(i128, RangeInclusive<i128>),
}

impl<'a> Parsed<'a> {
    pub(super) fn new(text: &'a [u8]) -> Result<Self, PatchError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(PatchError::TooLarge { got: text.len() });
        }
        let syntax = |detail: String| PatchError::Syntax { detail };
        let source = json::source(text).ok_or_else(|| syntax("it is not UTF-8".to_owned()))?;
        let root = Node::parse(source).map_err(|error| syntax(error.to_string()))?;
        let depth = root.depth();
        match root {
            Node::Source(_) | Node::Sum(_) => Err(PatchError::Scalar),
            Node::Object(ref members) if is_operation(members) => Err(PatchError::LoneOperation),
            Node::Object(_) if depth <= DEPTH_MAX => Ok(Self::Merge(root)),
            Node::Array(items) if items.len() > OPERATIONS_MAX => {
                Err(PatchError::TooManyOperations { got: items.len() })
            }
            Node::Array(items) if depth <= DEPTH_MAX + ENVELOPE_DEPTH => {
                let parse = |(index, item)| {
                    Operation::new(item).map_err(|detail| PatchError::Operation { index, detail })
                };
                let operations = items.into_iter().enumerate().map(parse);
                operations.collect::<Result<_, _>>().map(Self::Operations)
            }
            Node::Object(_) | Node::Array(_) => Err(PatchError::TooDeep),
        }
    }
}

impl<'a> Operation<'a> {
    /// Ignores unknown members, as RFC 6902 requires of its own operations.
    fn new(mut item: Node<'a>) -> Result<Self, String> {
        let Node::Object(members) = item.open() else {
            return Err("it is not an object".to_owned());
        };
        let (name, path) = (string(members, "op")?, pointer(members, "path")?);
        let verb = match name.as_str() {
            "add" => Verb::Add(required(members, "value")?),
            "remove" if path.is_root() => {
                return Err("the whole value cannot be removed; delete the key".to_owned());
            }
            "remove" => Verb::Remove,
            "replace" => Verb::Replace(required(members, "value")?),
            "move" => Verb::MoveFrom(pointer(members, "from")?),
            "copy" => Verb::CopyFrom(pointer(members, "from")?),
            "test" => Verb::Test(required(members, "value")?),
            "increment" => increment(members)?,
            _ => return Err(format!("`op` is none of {}", OPERATIONS.join(", "))),
        };
        if matches!(&verb, Verb::MoveFrom(from) if path != *from && path.starts_with(from)) {
            return Err("a value cannot be moved into itself".to_owned());
        }
        Ok(Self { path, verb })
    }
}

/// Whether an object is probably an operation whose brackets were forgotten. As a merge patch, it would add its members to the value.
fn is_operation(members: &Members<'_>) -> bool {
    let text = |name: &str| members.peek(name.as_bytes())?.source().and_then(Text::parse);
    text("op").is_some_and(|Text(op)| OPERATIONS.iter().any(|known| known.as_bytes() == &*op))
        && text("path").is_some_and(|Text(path)| path.is_empty() || path.starts_with(b"/"))
}

fn increment<'a>(members: &mut Members<'a>) -> Result<Verb<'a>, String> {
    let amount = number(&required(members, "value")?, "value")?;
    let mut bound = |name: &str, default: i128| {
        members.take(name.as_bytes()).map_or(Ok(default), |bound| number(&bound, name))
    };
    let bounds = bound("min", -i128::MAX)?..=bound("max", i128::MAX)?;
    if bounds.is_empty() {
        return Err("`min` is greater than `max`".to_owned());
    }
    if !members.is_empty() {
        return Err("`increment` takes only `op`, `path`, `value`, `min` and `max`".to_owned());
    }
    Ok(Verb::Increment(amount, bounds))
}

fn required<'a>(members: &mut Members<'a>, name: &str) -> Result<Node<'a>, String> {
    members.take(name.as_bytes()).ok_or_else(|| format!("`{name}` is missing"))
}

fn string(members: &mut Members<'_>, name: &str) -> Result<String, String> {
    let member = required(members, name)?;
    let text = member.source().and_then(Text::parse);
    text.and_then(|Text(bytes)| String::from_utf8(bytes.into_owned()).ok())
        .ok_or_else(|| format!("`{name}` is not a Unicode string"))
}

fn pointer(members: &mut Members<'_>, name: &str) -> Result<PointerBuf, String> {
    PointerBuf::parse(string(members, name)?).map_err(|_| {
        format!("`{name}` is not a JSON Pointer; start it with `/`, and write `~` as `~0`")
    })
}

fn number(member: &Node<'_>, name: &str) -> Result<i128, String> {
    member.source().and_then(Decimal::parse).and_then(|number| number.scaled()).ok_or_else(|| {
        format!("`{name}` is not a number with at most 21 digits before the point and 17 after it")
    })
}
