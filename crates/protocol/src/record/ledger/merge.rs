//! Merges the counter and expiry metadata (the ledgers) of siblings.
//!
//! A sibling is *living* if it has a value that had not expired when the key was last created. Whatever only other siblings count has
//! expired, so that the additions of one rate limit window never reach the next. Only a concurrent renewal restores them.
//!
//! Invariant: the result depends only on the set of cells.

use std::cmp::max_by_key;
use std::collections::BTreeMap;

use super::account::{Tally, TallyName, Writer};
use super::accounts::{AccountEntry, Accounts};
use super::{Account, Eras, Ledger};
use crate::collections::VecSet;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Lineage};
use crate::time::WallTime;
use crate::version::{Dot, Timestamp};

/// What one sibling knows about one field.
struct View<'a> {
    account: Account,
    lineage: &'a Lineage,
    end: WallTime,
    eras: Eras,
    is_living: bool,
}

impl Ledger {
    /// Merges the counter and expiry metadata of `siblings`, which are sorted from oldest to newest. `lineages` tells which
    /// writes each has seen. The result has the additions to each field, but the caller must set its assigned value.
    pub(crate) fn merge(siblings: &[(&Cell, Self)], lineages: &[Lineage]) -> Self {
        assert_eq!(siblings.len(), lineages.len(), "each sibling has a lineage");
        let mut merged = Self::default();
        for (_, ledger) in siblings {
            merged.eras.join(ledger.eras);
            merged.version = merged.version.max(ledger.version);
            merged.written = merged.written.max(ledger.written);
        }
        merged.merge_lifetimes(siblings, lineages);
        let openers = siblings.iter().filter(|(_, ledger)| ledger.eras.era == merged.eras.era);
        merged.expired_before_era =
            openers.map(|(_, ledger)| ledger.expired_before_era).min().flatten();
        Self { accounts: merged.merge_accounts(siblings, lineages), ..merged }
    }

    /// Merges `siblings` again, for a key that expired at `at` and was created again at once. `self` is their plain merge.
    pub(crate) fn merge_after(
        &self,
        at: WallTime,
        siblings: &[(&Cell, Self)],
        lineages: &[Lineage],
    ) -> Self {
        let Self { version, eras, corrected, expired_before_era, written, .. } = *self;
        let next = Self {
            version,
            eras,
            created: at,
            corrected,
            expired_before_era,
            written,
            ..Self::default()
        };
        Self { accounts: next.merge_accounts(siblings, lineages), ..next }
    }

    /// Whether contents that a sibling carries since their expiry at `at` count again.
    pub(crate) fn revives(&self, at: WallTime) -> bool {
        self.is_renewed && at > self.created
    }

    /// Determines when the key was last created, and its expiries. A creation does not count if a concurrent renewal had kept the
    /// key alive.
    fn merge_lifetimes(&mut self, siblings: &[(&Cell, Self)], lineages: &[Lineage]) {
        let values = || {
            siblings.iter().filter(|(cell, _)| !cell.body.is_deletion()).map(|(_, ledger)| ledger)
        };
        let created = |ledger: &Self| {
            let corrections = values().filter(|other| other.corrected == Some(ledger.created));
            corrections.map(|other| other.created).fold(ledger.created, Ord::min)
        };
        self.corrected = values().filter_map(|ledger| ledger.corrected).max();
        self.created = values().map(created).max().unwrap_or_default();
        loop {
            self.expiries = self.surviving_expiries(siblings, lineages);
            let renewals = values().filter(|ledger| {
                (ledger.is_renewed || seeded_bug(Mutant::AnyExpiryRenews))
                    && ledger.expiries.iter().any(|expiry| self.expiries.contains(expiry))
                    && !seeded_bug(Mutant::RenewalIgnored)
            });
            let Some(earliest) = renewals.map(created).min() else { return };
            self.is_renewed = true;
            if earliest >= self.created {
                return;
            }
            self.created = earliest;
        }
    }

    fn merge_accounts(&self, siblings: &[(&Cell, Self)], lineages: &[Lineage]) -> Accounts {
        let entries = siblings.iter().enumerate().flat_map(|(sibling, (_, ledger))| {
            ledger.accounts.iter().map(move |entry| (sibling, entry))
        });
        let mut entries: Vec<(usize, &AccountEntry)> = entries.collect();
        entries.sort_by_key(|&(_, entry)| entry.key());
        let is_living = siblings.iter().any(|(cell, _)| self.is_living(cell));
        let merge = |copies: &[(usize, &AccountEntry)]| {
            let &(_, first) = copies.first()?;
            let is_shared = copies.len() == siblings.len()
                && copies.iter().all(|(_, entry)| entry.bytes == first.bytes);
            if is_shared && is_living && !(self.is_renewed && first.has_expired()) {
                return Some(first.clone());
            }
            let views = siblings.iter().zip(lineages).enumerate();
            let views = views.map(|(sibling, ((cell, ledger), lineage))| {
                let copy = copies.iter().find(|(dot, _)| *dot == sibling);
                let mut account: Account = copy.map(|(_, copy)| copy.account()).unwrap_or_default();
                if self.is_renewed {
                    account.revive(self.created);
                }
                // A deletion counts only what a renewal has just restored.
                let is_living = self.is_living(cell) || cell.body.is_deletion();
                View { account, lineage, end: cell.end(), eras: ledger.eras, is_living }
            });
            AccountEntry::new(first.key(), &Account::merge(views.collect(), self.eras.line))
        };
        let fields = entries.chunk_by(|(_, left), (_, right)| left.key() == right.key());
        Accounts(fields.filter_map(merge).collect())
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
        VecSet::from_iter(versions).into_iter().filter(survives).collect()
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
    fn merge(mut views: Vec<View<'_>>, line: Timestamp) -> Self {
        if !seeded_bug(Mutant::RetryCheckedOnlyAtWrite) {
            align_requests(&mut views);
        }
        let living = || views.iter().filter(|view| view.is_living).map(|view| &view.account);
        let ranges = living().filter(|tally| tally.sum().is_some()).map(|account| account.range);
        let any_range = || views.iter().map(|view| view.account.range).max();
        let (folded, end) = Self::merge_folded(&views, line).unzip();
        let mut merged = Self {
            range: ranges.max().or_else(any_range).unwrap_or_default(),
            folded,
            folded_expiry: end.filter(|end| *end < WallTime::MAX),
            ..Self::default()
        };
        for theirs in views.iter().flat_map(|view| &view.account.tallies) {
            if theirs.name.first >= line || seeded_bug(Mutant::FoldedTallyCounted) {
                merged.tally(theirs.name).join(theirs);
            }
        }
        merged.tallies.retain(|tally| !views.iter().any(|view| view.has_retired(tally, line)));
        for tally in &mut merged.tallies {
            if living().any(|account| account.counting(tally.name).is_some()) {
                continue;
            }
            for view in &views {
                if let Some(mut theirs) = view.account.counting(tally.name) {
                    theirs.expire(view.end);
                    tally.join(&theirs);
                }
            }
        }
        merged
    }

    /// The compacted sum of the per-writer totals that began before the time `line`, from the newest sibling that has compacted
    /// that far, and when it expired ([`WallTime::MAX`] if it counts). `None` if another sibling has reset the field.
    fn merge_folded(views: &[View<'_>], line: Timestamp) -> Option<(i128, WallTime)> {
        let sum = views.iter().max_by_key(|view| view.eras.line)?.account.folded?;
        let end = |view: &View<'_>| view.account.parts_before(line).map(|(end, _)| end).max();
        // A sibling is known to have seen the whole sum only if its next compaction cutoff, `previous`, has reached `line`.
        let informed = views.iter().filter(|view| {
            view.eras.previous >= line || seeded_bug(Mutant::StaleSiblingClearsFold)
        });
        if informed.clone().any(|view| end(view).is_none()) && !seeded_bug(Mutant::FoldIgnoresReset)
        {
            return None;
        }
        let expired = informed.filter_map(end).filter(|end| *end < WallTime::MAX).max();
        let counting = views.iter().filter(|view| end(view) == Some(WallTime::MAX));
        let latest =
            counting.map(|view| if view.is_living { WallTime::MAX } else { view.end }).max();
        Some((sum, expired.or(latest)?))
    }

    /// The total called `name`, if some of it counts.
    fn counting(&self, name: TallyName) -> Option<Tally> {
        self.tallies.get(self.search(name).ok()?).copied().filter(|tally| tally.amount().is_some())
    }
}

impl Tally {
    fn join(&mut self, other: &Self) {
        self.cancelled = self.cancelled.max(other.cancelled);
        self.expired =
            self.expired.max(other.expired).filter(|(expired, _)| *expired > self.cancelled);
        let [ours, theirs] = [(self.added, self.source), (other.added, other.source)];
        (self.added, self.source) = if self.added.count > 0 && seeded_bug(Mutant::LargerTotalWins) {
            max_by_key(ours, theirs, |(added, _)| added.total)
        } else {
            ours.max(theirs)
        };
    }
}

impl View<'_> {
    /// Whether the sibling has seen `tally` begin, and has dropped it as cancelled and final.
    fn has_retired(&self, tally: &Tally, line: Timestamp) -> bool {
        let Writer::Actor(incarnation) = tally.name.writer else { return false };
        tally.source > 0
            && tally.name.first >= line
            && self.lineage.has_seen(Dot { incarnation, counter: tally.source })
            && self.account.search(tally.name).is_err()
    }
}

/// Gives all attempts of a request the latest of their times. These differ if timestamps were ahead of the request's deadline.
fn align_requests(views: &mut [View<'_>]) {
    let mut latest: BTreeMap<Writer, Timestamp> = BTreeMap::new();
    let tallies = views.iter().flat_map(|view| &view.account.tallies);
    for Tally { name, .. } in tallies.filter(|tally| tally.request().is_some()) {
        let first: &mut Timestamp = latest.entry(name.writer).or_default();
        *first = name.first.max(*first);
    }
    for View { account, .. } in views {
        for Tally { name, .. } in &mut account.tallies {
            name.first = latest.get(&name.writer).copied().unwrap_or(name.first);
        }
        account.tallies.sort_by_key(|tally| tally.name);
    }
}
