//! The seeded bugs of data types.

/// Declares the given mutants, followed by those of data types.
#[rustfmt::skip]
macro_rules! mutants_with_data_types { ($($others:tt)*) => { atoll_seeded_bug::mutants! {
    $($others)*

    /// A write extends a tally whose latest state it has not read (`record/put`).
    /// Circumstance: a get misses a write of its own node.
    UnreadTallyExtended = "unread-tally-extended", "Atoll design", "P1", Tests("scenarios", "data_types::both_sides"),
        "an acknowledged addition is lost";

    /// Tallies merge by their totals instead of their counts (`record/ledger`).
    /// Circumstance: a subtraction beside a concurrent write.
    LargerTotalWins = "larger-total-wins", "Atoll design", "P1", Tests("scenarios", "data_types::both_sides"),
        "a subtraction is lost";

    /// A tally of an earlier era is extended (`record/ledger`).
    /// Circumstance: an addition while another region folds.
    ClosedTallyExtended = "closed-tally-extended", "Atoll design", "P1", Tests("scenarios", "data_types::an_era"),
        "folding loses an addition";

    /// A sibling that never saw a folded sum counts as having reset it (`record/ledger`).
    /// Circumstance: a write on an older disk.
    StaleSiblingClearsFold = "stale-sibling-clears-fold", "Atoll design", "P1", Tests("scenarios", "data_types::a_reset"),
        "a counter loses its older additions";

    /// A merge keeps the tallies that a sibling has folded (`record/ledger`).
    /// Circumstance: a write while another region folds.
    FoldedTallyCounted = "folded-tally-counted", "Atoll design", "P7", Tests("scenarios", "data_types::a_reset"),
        "additions count twice";

    /// Each attempt of a request names its tally differently (`redis/round`).
    /// Circumstance: a retry on the other side of a partition.
    RetryCheckedOnlyAtWrite = "retry-checked-only-at-write", "Atoll design", "P11", Tests("scenarios", "data_types::a_retry"),
        "a retried addition counts twice";

    /// A request ID is accepted after its deadline (`redis/journal`).
    /// Circumstance: a retry after its tally was folded or purged.
    LateRetryAccepted = "late-retry-accepted", "Atoll design", "P11", Tests("scenarios", "data_types::a_retry"),
        "a late retry counts again";

    /// A key is purged before the deadlines of its request IDs (`record/ledger`).
    /// Circumstance: an addition, a deletion, a purge and a retry.
    PurgeForgetsRequest = "purge-forgets-request", "Atoll design", "P6", Tests("scenarios", "data_types::a_retry"),
        "a retry restores a deleted addition";

    /// A reset removes tallies instead of cancelling them (`record/ledger`).
    /// Circumstance: a removal beside a concurrent write.
    ResetDropsTally = "reset-drops-tally", "Atoll design", "P6", Tests("scenarios", "data_types::both_sides"),
        "removed additions return";

    /// A reset cancels the later additions of a tally too (`record/ledger`).
    /// Circumstance: a removal beside a concurrent addition.
    ResetCancelsUnseen = "reset-cancels-unseen", "Atoll design", "P2", Tests("scenarios", "data_types::both_sides"),
        "a reset removes additions that it has not seen";

    /// Tallies are folded one era after they were closed (`record/ledger`).
    /// Circumstance: a reset that has seen a part of a folded sum.
    FoldOneEraEarly = "fold-one-era-early", "Atoll design", "P6", Tests("scenarios", "data_types::a_reset"),
        "a reset removes the wrong additions";

    /// A folded sum survives a concurrent reset (`record/ledger`).
    /// Circumstance: a removal of an old counter beside a concurrent write.
    FoldIgnoresReset = "fold-ignores-reset", "Atoll design", "P6", Tests("scenarios", "data_types::a_reset"),
        "a removed sum returns";

    /// The expiry that an addition copies counts as its own (`record/ledger`).
    /// Circumstance: an EXPIRE beside a concurrent addition.
    AdditionWritesExpiry = "addition-writes-expiry", "Atoll design", "P2", Tests("scenarios", "data_types::both_sides"),
        "a rate limit window never ends";

    /// Siblings of an earlier lifetime are merged into the current one (`record/ledger`).
    /// Circumstance: a key expires and is created again during a partition.
    ExpiredSiblingCounted = "expired-sibling-counted", "Atoll design", "P6", Tests("scenarios", "data_types::both_sides"),
        "expired additions return";

    /// No era ever ends (`record/ledger`).
    /// Circumstance: a counter that outlives many restarts.
    NeverFolds = "never-folds", "Atoll design", "P9", Tests("scenarios", "data_types::an_era"),
        "tallies grow without bound";
} } }

pub(super) use mutants_with_data_types;
