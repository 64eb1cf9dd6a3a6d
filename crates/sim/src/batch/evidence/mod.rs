//! Evidence that every checker can fail.
//!
//! Each invariant needs one of these, which `tests.rs` enforces:
//! - a row in [`WITNESSES`];
//! - a history in `check/tests/*.txt` that violates it;
//! - a test that provokes it and passes its name to `assert_reported`.

#[cfg(test)]
mod tests;

/// Pairs of a seeded bug (mutant) and an invariant. The bug counts as found only if a run violates that invariant.
const WITNESSES: &[(&str, &str)] = &[
    ("ack-before-fsync", "I1/P1 a restart keeps what was durable"),
    ("table-not-synced", "I1/P1 a sound disk is refused"),
    ("repair-never-sends", "I3/P7 replicas heal without reads"),
    ("read-failure-is-not-found", "I5b/P3 reads go forward"),
    ("siblings-unbounded", "I6/P9 sibling bound"),
    ("clean-marker-kept", "I7 counters go on where they were"),
    ("purged-while-moving", "I8/P6 every owner has seen what is purged"),
    ("purge-while-away", "I8/P6 every owner has seen what is purged"),
    ("hints-forgotten-in-purge", "I8/P6 no hint is outstanding at a purge"),
    ("purge-skips-fallback", "I60/P6 a returning fallback resurrects nothing"),
    ("one-observer-marks-down", "I9 several observers mark a node down"),
    ("pause-unguarded", "I9 who stood still judges no node"),
    ("operation-ids-restart", "I10/P1 an operation id names one put"),
    ("held-before-written", "I10/P1 fallback keeps"),
    ("down-stays", "I11 hints are delivered"),
    ("leaf-mark-lost", "I12 trees are those of what is stored"),
    ("failed-mint-not-retried", "I13 failed writes are tried again"),
    ("keyspace-not-stored", "I13 liveness"),
    ("hedge-budget-ignored", "I13/P9 speculation keeps its budget"),
    ("copied-before-seal", "I14/P1 a complete owner has what sealed ones had"),
    ("leaver-keeps-data", "I16 what others own is dropped"),
    ("empty-page-is-the-end", "I21/P3 scans find what is there"),
    ("pass-without-quorum", "I22/P3 items are answers"),
    ("term-outlives-incarnation", "I23/I25 a serial key has one order, with each write once"),
    ("refill-raises-no-doubt", "I85/P1 a serial write is lost only with consent"),
    ("lease-renewal-unnoticed", "I24 a lease has one holder"),
    ("expired-state-omitted", "I26/P3 a feed keeps its copy current"),
    ("restore-takes-default-ttl", "I27 a backup restores"),
    ("touch-hint-kept-abroad", "I82/P13 a resident keyspace reaches no disk abroad"),
    ("holds-before-rewrite", "I83/P13 no file abroad has a keyspace whose rule holds"),
    ("local-level-not-widened", "I84/P13 an adoption ends, and default levels work abroad"),
    ("omission-not-reported", "I54 a restore names what it leaves out"),
    ("touch-shortens", "I29/P1 no value expires early"),
    ("unheard-keyspace-denied", "I32 a keyspace that exists is not denied"),
    ("get-speculates-once", "I32 a request succeeds if its level can be met"),
    ("running-node-lost", "I33 a node that answers is not lost"),
    ("loss-needs-spare", "I33 documented commands restore health"),
    ("running-counts-as-working", "I75 the status calls nothing available that keeps failing"),
    ("revoke-takes-both", "I34 a password is valid until it is revoked"),
    ("newest-hash-wins", "I35 a field stays until it is removed, and never returns"),
    ("deletion-forgets-context", "I53/P1 a delete removes exactly what it saw"),
    ("lag-forgotten-at-crash", "I38 the reported lag is never too low"),
    ("stalled-disk-unnoticed", "I39 one sick node fails no request"),
    ("own-clock-breaks-tie", "I40 one wrong clock expires nothing early"),
    ("peer-clock-step-ignored", "I51 a new value lives for its TTL"),
    ("uncompared-clock-erases", "I51 a dropped keyspace is kept for its retention"),
    ("audit-not-synced", "I44 an acknowledged change is in the audit log"),
    ("sync-asks-one-source", "I45 after a sync, the targets have the source's writes"),
    ("voters-spread-early", "I46 an upgrade can be rolled back until an operator finalizes it"),
    ("finalized-with-old-member", "I46 finalization needs every member upgraded"),
    ("removed-founder-not-contacted", "I47 a reinstalled founder founds no second cluster"),
    ("cluster-id-ignored", "I47 two clusters with one name stay apart"),
    ("old-peer-admitted", "I48 a release that is too old is refused"),
    ("voters-never-spread", "I49 administration survives the loss of one of three datacenters"),
    ("keyspace-before-its-table", "I50/P1 owners change only by moves"),
    ("table-dropped-unconfirmed", "I50/P1 owners change only by moves"),
    ("rollback-ignored", "I55/P3 a cursor expires after a rollback, and survives crashes"),
    (
        "expected-keyspace-ignored",
        "I52/P6 a write reaches only the keyspace that it was prepared for",
    ),
    ("pubsub-not-resent", "I56 a reachable subscriber misses no message"),
    ("queueing-delay-ignored", "I57 an overloaded cluster works at its capacity"),
    ("light-clients-shed", "I57 an overload spares a light client"),
    ("full-link-unnoticed", "I58 an overloaded cluster can be operated"),
    ("quota-refuses-deletes", "I63 a quota stops growth and nothing else"),
    ("dead-records-fill-quota", "I63 a quota stops growth and nothing else"),
    ("damaged-put-not-forwarded", "I64 an unreadable replica fails no put"),
    ("senders-share-delta-base", "I70 concurrent edits travel as deltas"),
    ("new-leader-skips-count", "I59 dead records are purged after a change of leader"),
    ("locks-not-swept", "I80/P12 no lock stays"),
    ("write-skips-holder", "I88/P3 a local get sees all that was revealed"),
    ("renewals-never-end", "I89 leases cost nothing unless they are used"),
    ("expired-row-returned", "I90/P3 a query returns matching answers in order"),
    ("one-row-per-key", "I91/P3 a query finds what is there"),
];

/// The invariant that `mutant` must violate; `None` if any failure counts.
pub(super) fn expected_invariant(mutant: &str) -> Option<&'static str> {
    WITNESSES.iter().find(|(name, _)| *name == mutant).map(|(_, invariant)| *invariant)
}
