//! Applies a patch to the value of a cell, or to the single value of a record with siblings.

use std::ops::RangeInclusive;

use bytes::Bytes;
use jsonptr::Pointer;

use super::decimal::{Decimal, is_number};
use super::operation::{Operation, Parsed, Verb};
use super::tree::Node;
use super::{DEPTH_MAX, Options, Rejection};
use crate::json;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{CellBody, Record, ValueType};
use crate::time::WallTime;
use crate::types::default_ttl;
use crate::types::number::decimal_text;

/// Why a patch has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unapplied {
    /// A `test` has failed, which counts as a failed condition.
    TestFailed,
    Rejected(Rejection),
}

impl From<Rejection> for Unapplied {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl Options {
    /// Applies the merge patch in `text` to the value that `record` has at `now`. Returns the body and the expiry of a put, which
    /// must have the context of `record`.
    ///
    /// # Errors
    /// The patch does not apply. In particular, the record has several values, which that put would all replace.
    pub fn apply_to_siblings(
        self,
        text: &[u8],
        record: &Record,
        now: WallTime,
    ) -> Result<(CellBody, Option<WallTime>), Rejection> {
        let values = record.distinct_values(now);
        if values.len() > 1 && !seeded_bug(Mutant::PatchDropsSibling) {
            return Err(Rejection::Siblings(u16::try_from(values.len()).unwrap_or(u16::MAX)));
        }
        let (mut body, expires_at) = match values.first() {
            Some((_, cell)) => (cell.body.clone(), cell.expires_at),
            None => {
                (CellBody::Tombstone, self.ttl.map(|ttl| default_ttl::as_explicit(now.after(ttl))))
            }
        };
        match self.apply(text, &mut body) {
            Ok(()) => Ok((body, expires_at)),
            Err(Unapplied::Rejected(rejection)) => Err(rejection),
            // A merge patch has no `test`.
            Err(Unapplied::TestFailed) => Err(Rejection::Malformed),
        }
    }

    /// Replaces the value in `body` with the patched one, and keeps its flags. After an error, `body` is unchanged.
    pub(crate) fn apply(self, text: &[u8], body: &mut CellBody) -> Result<(), Unapplied> {
        let (value_type, stored) = match body.typed_value() {
            Some((value_type, _)) if value_type.is_collection() => {
                return Err(Rejection::NotJson.into());
            }
            Some((value_type, stored)) => (value_type, stored.clone()),
            None if self.create => (ValueType::PLAIN, Bytes::from_static(b"{}")),
            None => return Err(Rejection::KeyMissing.into()),
        };
        let patch = Parsed::new(text).map_err(|_| Rejection::Malformed)?;
        let root = json::source(&stored).and_then(|source| Node::parse(source).ok());
        let mut root = root.ok_or(Rejection::NotJson)?;
        let result = self.run(patch, &mut root, stored.len());
        if result.is_ok() || seeded_bug(Mutant::FailedPatchLeaks) {
            let mut value = Vec::with_capacity(root.size());
            root.write(&mut value);
            debug_assert_eq!(value.len(), root.size(), "the limit applies to what is stored");
            *body = CellBody::of_type(value_type, value.into());
        }
        result
    }

    fn run<'a>(
        self,
        patch: Parsed<'a>,
        root: &mut Node<'a>,
        stored_bytes: usize,
    ) -> Result<(), Unapplied> {
        if root.depth() > DEPTH_MAX {
            return Err(Rejection::TooDeep.into());
        }
        match patch {
            Parsed::Merge(changes) => root.merge(changes),
            Parsed::Operations(operations) => {
                for (index, operation) in (0..).zip(operations) {
                    run_operation(operation, index, root)?;
                    // A value above a lowered limit may shrink over several operations.
                    let bytes = root.size();
                    if bytes > stored_bytes {
                        self.check_size(bytes)?;
                    }
                }
            }
        }
        Ok(self.check_size(root.size())?)
    }

    fn check_size(self, value_bytes: usize) -> Result<(), Rejection> {
        let got = u32::try_from(value_bytes).unwrap_or(u32::MAX).saturating_add(self.key_bytes);
        let limit = self.record_bytes_max;
        if got > limit { Err(Rejection::TooLarge { limit, got }) } else { Ok(()) }
    }
}

fn run_operation<'a>(
    Operation { path, verb }: Operation<'a>,
    index: u16,
    root: &mut Node<'a>,
) -> Result<(), Unapplied> {
    let missing = Rejection::PathMissing(index);
    let fitting = |value: Node<'a>| {
        (path.count() + value.depth() <= DEPTH_MAX).then_some(value).ok_or(Rejection::TooDeep)
    };
    let added = match verb {
        Verb::Add(value) => value,
        Verb::CopyFrom(from) => root.find(&from).ok_or(missing)?.clone(),
        Verb::MoveFrom(from) if from == path => {
            return root.find(&from).map(drop).ok_or(missing.into());
        }
        Verb::MoveFrom(from) => root.remove(&from).ok_or(missing)?,
        Verb::Remove => return root.remove(&path).map(drop).ok_or(missing.into()),
        Verb::Replace(value) => {
            let place = root.find(&path).ok_or(missing)?;
            *place = fitting(value)?;
            return Ok(());
        }
        Verb::Test(expected) => {
            let holds = root.find(&path).is_some_and(|found| found.clone().equals(expected));
            return holds.then_some(()).ok_or(Unapplied::TestFailed);
        }
        Verb::Increment(amount, bounds) => {
            return Ok(increment(root, &path, amount, &bounds, index)?);
        }
    };
    root.add(&path, fitting(added)?).ok_or(missing.into())
}

fn increment(
    root: &mut Node<'_>,
    path: &Pointer,
    amount: i128,
    bounds: &RangeInclusive<i128>,
    index: u16,
) -> Result<(), Rejection> {
    let sum_with = |before: Option<i128>| {
        let sum = before.and_then(|before| before.checked_add(amount));
        let sum = sum.ok_or(Rejection::Inexact(index))?;
        if bounds.contains(&sum) {
            Ok(Node::Sum(decimal_text(sum)))
        } else {
            Err(Rejection::OutOfBounds(index))
        }
    };
    if let Some(found) = root.find(path) {
        let source = found.source().filter(|source| is_number(source));
        let before = Decimal::parse(source.ok_or(Rejection::NotANumber(index))?);
        *found = sum_with(before.and_then(|before| before.scaled()))?;
        return Ok(());
    }
    // A missing member of an object counts as 0, but a missing element of an array does not.
    let parent = path.split_back().and_then(|(parent, _)| root.find(parent));
    if !matches!(parent, Some(Node::Object(_))) {
        return Err(Rejection::PathMissing(index));
    }
    root.add(path, sum_with(Some(0))?).ok_or(Rejection::PathMissing(index))
}
