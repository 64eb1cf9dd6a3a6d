//! The seeded bugs of data types.

/// Declares the given mutants, followed by those of data types.
#[rustfmt::skip]
macro_rules! mutants_with_data_types { ($($others:tt)*) => { atoll_seeded_bug::mutants! {
    $($others)*

    /// A write adds to a writer's running total without having read its latest state (`record/put`).
    /// Circumstance: a get misses a write of its own node.
    UnreadTallyExtended = "unread-tally-extended", "Atoll design", "P1", Tests("scenarios", "data_types::both_sides"),
        "an acknowledged addition is lost";

    /// A merge of two copies of a writer's running total keeps the larger, not the one with more writes (`record/ledger`).
    /// Circumstance: a subtraction is concurrent with another write.
    LargerTotalWins = "larger-total-wins", "Atoll design", "P1", Tests("scenarios", "data_types::both_sides"),
        "a subtraction is lost";

    /// A writer adds to a running total that was already closed for compaction (`record/ledger`).
    /// Circumstance: an addition while another region compacts old totals into one sum.
    ClosedTallyExtended = "closed-tally-extended", "Atoll design", "P1", Tests("scenarios", "data_types::an_era"),
        "folding loses an addition";

    /// A sibling that never saw the compacted sum of a field's old additions counts as having reset it (`record/ledger`).
    /// Circumstance: a write on a node whose disk was replaced by an older copy.
    StaleSiblingClearsFold = "stale-sibling-clears-fold", "Atoll design", "P1", Tests("scenarios", "data_types::a_reset"),
        "a counter loses its older additions";

    /// A merge keeps per-writer totals that a sibling has already compacted into one sum (`record/ledger`).
    /// Circumstance: a write while another region compacts them.
    FoldedTallyCounted = "folded-tally-counted", "Atoll design", "P7", Tests("scenarios", "data_types::a_reset"),
        "additions count twice";

    /// Each attempt of a request stores its addition under a different name, so a merge keeps them all (`types/round`).
    /// Circumstance: a retry on the other side of a partition.
    RetryCheckedOnlyAtWrite = "retry-checked-only-at-write", "Atoll design", "P11", Tests("scenarios", "data_types::a_retry"),
        "a retried addition counts twice";

    /// A request ID is accepted after its deadline (`types/journal`).
    /// Circumstance: a retry after the stored ID was compacted away or purged.
    LateRetryAccepted = "late-retry-accepted", "Atoll design", "P11", Tests("scenarios", "data_types::a_retry"),
        "a late retry counts again";

    /// A key is purged before the deadlines of its request IDs (`record/ledger`).
    /// Circumstance: an addition, a deletion, a purge and a retry.
    PurgeForgetsRequest = "purge-forgets-request", "Atoll design", "P6", Tests("scenarios", "data_types::a_retry"),
        "a retry restores a deleted addition";

    /// Removing or assigning a field drops its per-writer totals instead of marking them as cancelled (`record/ledger`).
    /// Circumstance: a removal is concurrent with another write.
    ResetDropsTally = "reset-drops-tally", "Atoll design", "P6", Tests("scenarios", "data_types::both_sides"),
        "removed additions return";

    /// Removing or assigning a field also cancels later additions to its per-writer totals (`record/ledger`).
    /// Circumstance: a removal is concurrent with an addition.
    ResetCancelsUnseen = "reset-cancels-unseen", "Atoll design", "P2", Tests("scenarios", "data_types::both_sides"),
        "a reset removes additions that it has not seen";

    /// Per-writer totals are compacted into one sum before every writer has seen their final values (`record/ledger`).
    /// Circumstance: a removal or assignment that has seen only a part of that sum.
    FoldOneEraEarly = "fold-one-era-early", "Atoll design", "P6", Tests("scenarios", "data_types::a_reset"),
        "a reset removes the wrong additions";

    /// The compacted sum of a field's old additions survives a concurrent removal or assignment (`record/ledger`).
    /// Circumstance: the removal of an old counter is concurrent with another write.
    FoldIgnoresReset = "fold-ignores-reset", "Atoll design", "P6", Tests("scenarios", "data_types::a_reset"),
        "a removed sum returns";

    /// An addition, which only copies the key's expiry, is merged as if it had set that expiry (`record/ledger`).
    /// Circumstance: an EXPIRE is concurrent with an addition.
    AdditionWritesExpiry = "addition-writes-expiry", "Atoll design", "P2", Tests("scenarios", "data_types::both_sides"),
        "a rate limit window never ends";

    /// Siblings that had expired before the key was created again are merged into its new value (`record/ledger`).
    /// Circumstance: a key expires and is created again during a partition.
    ExpiredSiblingCounted = "expired-sibling-counted", "Atoll design", "P6", Tests("scenarios", "data_types::both_sides"),
        "expired additions return";

    /// Old per-writer totals are never compacted into one sum (`record/ledger`).
    /// Circumstance: a counter that outlives many restarts.
    NeverFolds = "never-folds", "Atoll design", "P9", Tests("scenarios", "data_types::an_era"),
        "tallies grow without bound";
} } }

pub(super) use mutants_with_data_types;
