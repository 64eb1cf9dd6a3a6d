//! Merges the counter and expiry metadata (the ledgers) of siblings.
//!
//! A sibling is *living* if it has a value that had not expired when the key was last created. Whatever only other siblings count is
//! cancelled, so that the additions of one rate limit window never reach the next.
//!
//! Invariant: the result depends only on the set of cells.

use std::cmp::max_by_key;
use std::collections::BTreeSet;

use super::{Account, Eras, Field, Ledger, TallyName};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Lineage};
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// What one sibling knows about one field.
struct View<'a> {
    account: &'a Account,
    eras: Eras,
    is_living: bool,
}

impl Ledger {
    /// Merges the counter and expiry metadata of `siblings`, which are sorted from oldest to newest. `lineages` tells which
    /// writes each has seen. The result has the additions to each field, but not its assigned value (`base`).
    pub(crate) fn merge(siblings: &[(&Cell, Self)], lineages: &[Lineage]) -> Self {
        assert_eq!(siblings.len(), lineages.len(), "each sibling has a lineage");
        let mut merged = Self::default();
        for (cell, ledger) in siblings {
            merged.eras.join(ledger.eras);
            if !cell.body.is_deletion() {
                merged.created = merged.created.max(ledger.created);
            }
        }
        merged.expiries = merged.surviving_expiries(siblings, lineages);
        let fields: BTreeSet<&Field> =
            siblings.iter().flat_map(|(_, ledger)| ledger.accounts.keys()).collect();
        let empty = Account::default();
        let mut views: Vec<View<'_>> = Vec::with_capacity(siblings.len());
        let accounts = fields.into_iter().map(|field| {
            views.clear();
            views.extend(siblings.iter().map(|(cell, ledger)| View {
                account: ledger.accounts.get(field).unwrap_or(&empty),
                eras: ledger.eras,
                is_living: merged.is_living(cell),
            }));
            (field.clone(), Account::merge(&views, merged.eras.line))
        });
        Self { accounts: accounts.collect(), ..merged }
    }

    /// Whether `cell` is a value that had not expired when the key was last created.
    pub(crate) fn is_living(&self, cell: &Cell) -> bool {
        !cell.body.is_deletion()
            && (cell.end() > self.created || seeded_bug(Mutant::ExpiredSiblingCounted))
    }

    /// The latest expiry that a client has set and no sibling has replaced.
    pub(crate) fn explicit_expiry(&self) -> Option<WallTime> {
        let latest: Option<WallTime> = self.expiries.iter().map(|(_, at)| *at).max();
        latest.filter(|_| !seeded_bug(Mutant::AdditionWritesExpiry))
    }

    /// The expiry times that remain after merging `siblings`. One is dropped if a sibling has seen the write that set it but no
    /// longer has it, or if it passed before the key was last created.
    fn surviving_expiries(
        &self,
        siblings: &[(&Cell, Self)],
        lineages: &[Lineage],
    ) -> Vec<(Dot, WallTime)> {
        let survives = |version @ (dot, at): &(Dot, WallTime)| {
            *at > self.created
                && siblings.iter().zip(lineages).all(|((_, ledger), lineage)| {
                    ledger.expiries.contains(version) || !lineage.has_seen(*dot)
                })
        };
        let living = siblings.iter().filter(|(cell, _)| self.is_living(cell));
        let versions = living.flat_map(|(_, ledger)| &ledger.expiries).copied();
        BTreeSet::from_iter(versions).into_iter().filter(survives).collect()
    }
}

impl Eras {
    fn join(&mut self, other: Self) {
        self.line = self.line.max(other.line);
        self.previous = self.previous.max(other.previous);
        self.era = self.era.max(other.era);
    }
}

impl Account {
    fn merge(views: &[View<'_>], line: Timestamp) -> Self {
        let living = || views.iter().filter(|view| view.is_living).map(|view| view.account);
        let ranges = living().filter(|of| of.sum().is_some()).map(|account| account.range);
        let mut merged = Self {
            range: ranges.max().unwrap_or_default(),
            folded: Self::merge_folded(views, line),
            ..Self::default()
        };
        for theirs in views.iter().flat_map(|view| &view.account.tallies) {
            if theirs.name.first >= line || seeded_bug(Mutant::FoldedTallyCounted) {
                let ours = merged.tally(theirs.name);
                ours.cancelled = ours.cancelled.max(theirs.cancelled);
                ours.added = if ours.added.count > 0 && seeded_bug(Mutant::LargerTotalWins) {
                    max_by_key(ours.added, theirs.added, |added| added.total)
                } else {
                    ours.added.max(theirs.added)
                };
            }
        }
        for tally in &mut merged.tallies {
            if !living().any(|account| account.counts(tally.name)) {
                tally.cancelled = tally.cancelled.max(tally.added);
            }
        }
        merged
    }

    /// The compacted sum of the per-writer totals that began before the time `line`, from the newest sibling that has compacted
    /// that far. `None` if another sibling has reset the field, or only expired siblings hold these additions.
    fn merge_folded(views: &[View<'_>], line: Timestamp) -> Option<i128> {
        let sum: i128 = views.iter().max_by_key(|view| view.eras.line)?.account.folded?;
        // A sibling is known to have seen the whole sum only if its next compaction cutoff, `previous`, has reached `line`.
        let has_reset = |view: &View<'_>| {
            !view.account.counts_before(line)
                && (view.eras.previous >= line || seeded_bug(Mutant::StaleSiblingClearsFold))
        };
        let is_reset: bool = views.iter().any(has_reset) && !seeded_bug(Mutant::FoldIgnoresReset);
        let is_living = views.iter().any(|view| view.is_living && view.account.counts_before(line));
        (is_living && !is_reset).then_some(sum)
    }

    fn counts(&self, name: TallyName) -> bool {
        self.search(name).ok().and_then(|position| self.tallies.get(position)?.amount()).is_some()
    }

    fn counts_before(&self, line: Timestamp) -> bool {
        self.folded.is_some()
            || self.tallies.iter().any(|tally| tally.name.first < line && tally.amount().is_some())
    }
}
