//! The accounts of a key's fields. They stay encoded, so that a write decodes and encodes only those that it changes.
//!
//! Invariant: the entries are sorted by field, and none is empty.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::account::Tally;
use super::{Account, Field};
use crate::ids::Incarnation;
use crate::record::ValueType;

#[derive(Clone, Debug, Default)]
pub(crate) struct Accounts(pub(super) Vec<AccountEntry>);

/// A field and its additions, encoded.
#[derive(Clone, Debug)]
pub(crate) struct AccountEntry {
    pub(crate) value_type: ValueType,
    pub(super) bytes: Bytes,
    /// The position of the field's name in `bytes`. The account follows it.
    pub(super) name: Range<usize>,
    pub(super) summary: Summary,
}

/// What a write needs to know about an account in order to skip it.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub(super) struct Summary {
    is_counted: bool,
    has_base: bool,
    has_own: bool,
    has_expired: bool,
    pub(super) has_tallies: bool,
    pub(super) has_requests: bool,
    /// The [`bit_of`] each writer that has a completely cancelled total.
    spent: u64,
}

impl Accounts {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &AccountEntry> {
        self.0.iter()
    }

    pub(crate) fn get(&self, field: &Field) -> Option<&AccountEntry> {
        self.0.get(self.position(field)?)
    }

    /// The encoded size.
    pub(crate) fn size(&self) -> usize {
        self.iter().map(|entry| entry.bytes.len()).sum()
    }

    /// The encoded size of the fields that have neither counted additions nor request IDs.
    pub(crate) fn removed_size(&self) -> usize {
        let removed =
            self.iter().filter(|account| !account.is_counted() && !account.summary.has_requests);
        removed.map(|entry| entry.bytes.len()).sum()
    }

    /// Changes the accounts that `is_meant` selects.
    pub(crate) fn update(
        &mut self,
        is_meant: impl Fn(&AccountEntry) -> bool,
        change: impl Fn(&mut Account),
    ) {
        self.0.retain_mut(|entry| {
            if !is_meant(entry) {
                return true;
            }
            let mut account: Account = entry.account();
            change(&mut account);
            AccountEntry::new(entry.key(), &account).map(|changed| *entry = changed).is_some()
        });
    }

    /// Adds or replaces accounts.
    pub(crate) fn store(&mut self, accounts: &BTreeMap<Field, Account>) {
        let mut added: Vec<AccountEntry> = Vec::new();
        for (field, account) in accounts {
            match (
                self.position(field),
                AccountEntry::new((field.value_type, &field.name), account),
            ) {
                (Some(at), Some(entry)) => *self.0.get_mut(at).expect("it was found") = entry,
                (Some(at), None) => drop(self.0.remove(at)),
                (None, entry) => added.extend(entry),
            }
        }
        if !added.is_empty() {
            self.0.append(&mut added);
            // The stable sort merges the two sorted runs in linear time.
            self.0.sort_by(|left, right| left.key().cmp(&right.key()));
        }
    }

    fn position(&self, field: &Field) -> Option<usize> {
        self.0.binary_search_by_key(&(field.value_type, &*field.name), AccountEntry::key).ok()
    }
}

impl AccountEntry {
    pub(crate) fn name(&self) -> &[u8] {
        self.bytes.get(self.name.clone()).expect("decoding checked the length")
    }

    pub(crate) fn field(&self) -> Field {
        Field { value_type: self.value_type, name: self.bytes.slice(self.name.clone()) }
    }

    /// Whether it has additions that are neither cancelled nor expired.
    pub(crate) fn is_counted(&self) -> bool {
        self.summary.is_counted
    }

    /// The field's assigned value.
    pub(crate) fn base(&self) -> Option<Bytes> {
        self.summary.has_base.then(|| self.account().base)?
    }

    pub(super) fn key(&self) -> (ValueType, &[u8]) {
        (self.value_type, self.name())
    }

    pub(super) fn has_expired(&self) -> bool {
        self.summary.has_expired
    }

    /// Whether the cell's own write, which `actor` made, may change this account.
    pub(super) fn concerns(&self, actor: Incarnation) -> bool {
        self.summary.has_own || self.summary.spent & bit_of(actor) != 0
    }
}

impl Summary {
    pub(super) fn of(account: &Account) -> Self {
        let tallies = || account.tallies.iter();
        Self {
            is_counted: account.sum().is_some(),
            has_base: account.base.is_some(),
            has_own: account.own.is_some() || tallies().any(|tally| tally.is_own),
            has_expired: account.expiries().next().is_some(),
            has_tallies: !account.tallies.is_empty(),
            has_requests: tallies().any(|tally| tally.request().is_some()),
            spent: tallies()
                .filter_map(Tally::spent_by)
                .fold(0, |bits, actor| bits | bit_of(actor)),
        }
    }
}

/// A writer's bit in a Bloom filter of one word.
fn bit_of(actor: Incarnation) -> u64 {
    // A prime modulus depends on all bits of the incarnation.
    1 << (actor.0 % 61)
}
