//! The names under which violations are reported: invariants `I…` and the guarantees `P…` that they support.

/// In the end, every owner has each acknowledged write, or a later write that had seen it.
pub(super) const LOST: &str = "I1/P1 no lost acked write";
/// In an `lww` keyspace, an acknowledged write has a later timestamp than its context.
pub(super) const OUTDATED: &str = "I1/P2 a write beats what its client had seen";
/// In the end, no owner stores a value that an acknowledged put had seen.
pub(super) const KEPT: &str = "I6/P2 nothing kept that was superseded";
/// If two values are siblings, neither writer had seen the other value.
pub(super) const TOGETHER: &str = "I6/P2 siblings are concurrent";
/// A context covers only writes that were visible, or that a covered write had seen.
pub(super) const DISHONEST: &str = "I6/P2 a context covers only what was seen";
/// What an acknowledged delete had seen is neither read again nor stored.
pub(super) const RESURRECTED: &str = "I4/P6 deletes stay deleted";
/// A get whose quorum must overlap that of an acknowledged write returns it or a later one. A set
/// therefore leaves no sibling of an earlier set.
pub(super) const STALE: &str = "I5b/P3 a read sees every acked write";
/// A get covers everything that an earlier get at a level with write-back has returned.
pub(super) const BACKWARD: &str = "I5b/P3 reads go forward";
/// No answer has damaged bytes.
pub(super) const DAMAGED: &str = "I15/P8 corruption is never an answer";
/// Every value in an answer was written to that key by a client.
pub(super) const INVENTED: &str = "I15/P8 every value was written";
/// The context of an answer covers its values, and an `lww` keyspace returns only its winner.
pub(super) const MALFORMED: &str = "I5b an answer is of one piece";
/// No answer has a value that had expired.
pub(super) const EXPIRED: &str = "I5b expired values are not returned";
/// A dot names one cell, and a write has one dot.
pub(super) const DOT: &str = "I7 dots are unique";
/// An incarnation belongs to one node.
pub(super) const CLONED: &str = "I7 incarnations are unique";
/// The reported number of owners were seen to hold the write durably, and they satisfy the level.
pub(super) const ACK: &str = "I10/P1 an ack counts durable copies";
/// A get counts at least as many replicas as its level needs, and at most the owners.
pub(super) const ANSWERED: &str = "I10/P3 an answer counts replicas that answered";
/// If an error says that nothing was written, the value never appears.
pub(super) const APPLIED: &str = "P11 a refused write is not applied";
/// A put that timed out is reported as `Unknown`, and a get never is.
pub(super) const UNSAID: &str = "P11 unknown is said";
/// No request ends with an internal error.
pub(crate) const INTERNAL: &str = "P11 no internal errors";
/// In the end, all owners of a key hold the same bytes, and all can be read.
pub(super) const APART: &str = "I3/P7 owners converge";
/// An answer to a session covers all earlier answers of that session for the key.
pub(super) const SESSION_READ: &str = "I2/P4 a session reads what it has seen";
/// The context of an acknowledged write covers the session's earlier answers for the key.
pub(super) const SESSION_WRITE: &str = "I2/P4 a session writes above what it has seen";
/// Only a session that has seen a write is told that all replicas are behind.
pub(super) const SESSION_REFUSED: &str = "I2/P4 only a session that has seen something is refused";
/// A get, put, touch or page of a scan does not fail if enough replicas, and their links to the
/// node that was asked, had no outage from 6 s before it. The others may be in any state.
/// `check/available.rs` lists what is not judged. A put that must be forwarded to a replica beyond
/// 25 ms is judged from 2.4 s after that replica's death.
pub(super) const UNAVAILABLE: &str = "I32 a request succeeds if its level can be met";
/// An emptied node does not answer "unknown keyspace".
pub(super) const DENIED: &str = "I32 a keyspace that exists is not denied";
/// A scan under faults has every key with an acknowledged put that its quorum must overlap, and
/// that nothing has replaced. A scan at `ALL` right after healing has every key for which the
/// owners have a value.
pub(crate) const UNLISTED: &str = "I21/P3 scans find what is there";
/// Each item of a scan passes all checks of a get at the time of its page. No key comes twice or
/// from outside the range, and a group's keys come in order.
pub(crate) const ITEM: &str = "I22/P3 items are answers";
/// Each state is a valid get during its page, and the copy at a mark is as fresh as gets during the
/// pass. Serial states are linearizable. At rest, the copy equals a scan, unless as many disks lost
/// data as its quorum has.
pub(crate) const FEED: &str = "I26/P3 a feed keeps its copy current";
/// A touch returns the requested lifetime; a get whose quorum must overlap it returns the value
/// until then; a value without expiry never gets one.
pub(crate) const SHORTENED: &str = "I29/P1 no value expires early";

/// The invariants for which `tests` has a violating history. `batch::evidence` ensures that the others can fail too.
#[cfg(test)]
pub(super) const ALL: [&str; 23] = [
    LOST,
    OUTDATED,
    KEPT,
    TOGETHER,
    DISHONEST,
    RESURRECTED,
    STALE,
    BACKWARD,
    DAMAGED,
    INVENTED,
    MALFORMED,
    EXPIRED,
    DOT,
    CLONED,
    ACK,
    ANSWERED,
    APPLIED,
    UNSAID,
    INTERNAL,
    APART,
    SESSION_READ,
    SESSION_WRITE,
    SESSION_REFUSED,
];
