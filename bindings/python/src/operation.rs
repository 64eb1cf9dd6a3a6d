//! The operations on one key that a batch accepts. A single one runs as a batch of one.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::{
    BatchRequest, BatchResult, Context, Error, FieldEdit, Keyspace, Patch, Precondition, RequestId,
    ValueType, Version,
};
use bytes::Bytes;
use pyo3::prelude::*;

use crate::options::{Options, configured, duration, parse, with};
use crate::outcome::{Form, Outcome, invalid};

pub(crate) enum Operation {
    Plain(Plain),
    Add(Change, Addition),
    Edit(Change, ValueType, Vec<(Bytes, FieldEdit)>),
}

/// An operation on a whole value.
pub(crate) struct Plain {
    verb: Verb,
    key: Vec<u8>,
    value: Bytes,
    value_type: ValueType,
    ttl: Option<Duration>,
    expires_at: Option<SystemTime>,
    after: Option<Context>,
    condition: Precondition,
}

enum Verb {
    Get,
    GetTyped,
    Set,
    Put,
    Delete,
    Check,
    Touch(Duration),
    TouchTyped(Duration),
    Patch(Patch),
}

/// What additions and edits share.
pub(crate) struct Change {
    key: Vec<u8>,
    ttl: Option<Duration>,
    renew_ttl: Option<Duration>,
    once: Option<RequestId>,
}

/// Amount, lower bound, upper bound, and the version that the key must have, with 0 for none.
type Addition = (i64, Option<i64>, Option<i64>, Option<u64>);

/// Verb, key, value, flags, TTL, expiry in Unix microseconds, context, if absent, if present, if version.
type RawPlain = (
    String,
    Vec<u8>,
    Vec<u8>,
    u32,
    Option<f64>,
    Option<u64>,
    Option<String>,
    bool,
    bool,
    Option<u64>,
);

/// Verb, key, an [`Addition`] or [`RawFields`], TTL, TTL to renew, request ID.
type RawChange<T> = (String, Vec<u8>, T, Option<f64>, Option<f64>, Option<String>);

/// Type, fields to remove, fields with values to set, fields with amounts to add.
type RawFields = (String, Vec<Vec<u8>>, Vec<(Vec<u8>, Vec<u8>)>, Vec<(Vec<u8>, Vec<u8>)>);

impl Operation {
    pub(crate) fn parse(raw: &Bound<'_, PyAny>) -> PyResult<Self> {
        let verb = raw.get_item(0_usize)?.extract::<String>()?;
        match verb.as_str() {
            "add" => {
                let (change, addition) = Change::parse(raw.extract::<RawChange<Addition>>()?)?;
                Ok(Self::Add(change, addition))
            }
            "edit" => Self::parse_edit(raw.extract::<RawChange<RawFields>>()?),
            _ => Plain::parse(raw.extract::<RawPlain>()?).map(Self::Plain),
        }
    }

    pub(crate) fn build(&self, keyspace: &Keyspace, options: &Options) -> BatchRequest {
        match self {
            Self::Plain(plain) => plain.build(keyspace, options),
            Self::Add(Change { key, ttl, renew_ttl, once }, (amount, min, max, version)) => {
                let condition = version.map(|version| match version {
                    0 => Precondition::Absent,
                    version => Precondition::Version(Version(version)),
                });
                let add = with!(keyspace.add(key, *amount), at_least(*min), at_most(*max));
                let add = with!(add, only_if(condition));
                let add = with!(add, ttl(*ttl), renew_ttl(*renew_ttl), once(*once));
                configured!(add, options).into()
            }
            Self::Edit(Change { key, ttl, renew_ttl, once }, value_type, fields) => {
                let edit = keyspace.edit(key, *value_type, fields.clone());
                let edit = with!(edit, ttl(*ttl), renew_ttl(*renew_ttl), once(*once));
                configured!(edit, options).into()
            }
        }
    }

    pub(crate) fn outcome(&self, result: Result<BatchResult, Error>) -> Outcome {
        let form = match self {
            Self::Plain(Plain { verb: Verb::GetTyped | Verb::TouchTyped(_), .. }) => Form::Typed,
            _ => Form::Strings,
        };
        result.map_or_else(Outcome::Failed, |result| Outcome::Key(result, form))
    }

    fn parse_edit(raw: RawChange<RawFields>) -> PyResult<Self> {
        let (change, (type_name, remove, set, add)) = Change::parse(raw)?;
        let value_type = match type_name.as_str() {
            "hash" => ValueType::Hash,
            "set" => ValueType::Set,
            "zset" => ValueType::SortedSet,
            other => return Err(invalid(format!("unknown type `{other}`"))),
        };
        let remove = remove.into_iter().map(|field| (field, FieldEdit::Remove));
        let set = set.into_iter().map(|(field, value)| (field, FieldEdit::Set(value.into())));
        let add = add.into_iter().map(|(field, amount)| (field, FieldEdit::Add(amount.into())));
        let all = remove.chain(set).chain(add);
        let fields = all.map(|(field, edit)| (Bytes::from(field), edit)).collect();
        Ok(Self::Edit(change, value_type, fields))
    }
}

impl Change {
    fn parse<T>(raw: RawChange<T>) -> PyResult<(Self, T)> {
        let (_, key, rest, ttl, renew_ttl, once) = raw;
        let (ttl, renew_ttl) = (duration("ttl", ttl)?, duration("renew_ttl", renew_ttl)?);
        Ok((Self { key, ttl, renew_ttl, once: parse(once)? }, rest))
    }
}

impl Plain {
    fn parse(raw: RawPlain) -> PyResult<Self> {
        let (verb, key, value, flags, ttl, expiry, context, if_absent, if_present, if_version) =
            raw;
        let condition = match (if_absent, if_present, if_version) {
            (false, false, None) => Precondition::Always,
            (true, false, None) => Precondition::Absent,
            (false, true, None) => Precondition::Present,
            (false, false, Some(version)) => Precondition::Version(Version(version)),
            _ => return Err(invalid("pass only one of if_absent, if_present and if_version")),
        };
        let ttl = duration("ttl", ttl)?;
        let required_ttl = || ttl.ok_or_else(|| invalid("a touch needs a ttl"));
        let patch = || Patch::json(&value).map_err(invalid);
        let verb = match verb.as_str() {
            "get" => Verb::Get,
            "get_typed" => Verb::GetTyped,
            "set" => Verb::Set,
            "put" => Verb::Put,
            "delete" => Verb::Delete,
            "check" if condition == Precondition::Always => {
                return Err(invalid("a check needs if_absent, if_present or if_version"));
            }
            "check" => Verb::Check,
            "touch" => Verb::Touch(required_ttl()?),
            "touch_typed" => Verb::TouchTyped(required_ttl()?),
            "patch" => Verb::Patch(patch()?),
            "patch_or_create" => Verb::Patch(patch()?.create()),
            other => return Err(invalid(format!("unknown operation `{other}`"))),
        };
        Ok(Self {
            verb,
            key,
            value: value.into(),
            value_type: ValueType::String(flags),
            ttl,
            expires_at: expiry.map(|micros| UNIX_EPOCH + Duration::from_micros(micros)),
            after: parse(context)?,
            condition,
        })
    }

    fn build(&self, keyspace: &Keyspace, options: &Options) -> BatchRequest {
        macro_rules! read {
            ($request:expr) => {
                configured!($request, options).into()
            };
        }
        macro_rules! write {
            ($request:expr) => {
                read!(
                    if options.is_sloppy { $request.sloppy() } else { $request }
                        .only_if(self.condition)
                )
            };
        }
        let Self { verb, key, value, ttl, after, .. } = self;
        match verb {
            Verb::Get => read!(keyspace.get(key)),
            Verb::GetTyped => read!(keyspace.get(key).with_types()),
            Verb::Check => read!(keyspace.check(key, self.condition)),
            Verb::Touch(ttl) => read!(keyspace.touch(key, *ttl)),
            Verb::TouchTyped(ttl) => read!(keyspace.touch(key, *ttl).with_types()),
            Verb::Patch(patch) => read!(keyspace.patch(key, patch.clone()).only_if(self.condition)),
            Verb::Set => write!(with!(
                keyspace.set(key, value.clone()).value_type(self.value_type),
                ttl(*ttl)
            )),
            Verb::Put => write!(with!(
                keyspace.put(key, value.clone()).value_type(self.value_type),
                ttl(*ttl),
                min_expires_at(self.expires_at),
                after(after)
            )),
            Verb::Delete => write!(with!(keyspace.delete(key), after(after))),
        }
    }
}
