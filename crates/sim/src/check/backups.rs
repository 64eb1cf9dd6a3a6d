//! I27: a restore contains every write that was acknowledged before the backup began. It contains no value that was deleted
//! before then, and none that was never written.
//!
//! A point-in-time restore is checked like a backup that ran from its *mark* to the requested time. The mark is the time before
//! which all acknowledged writes are restored.

use std::collections::BTreeMap;
use std::ops::Range;

use atoll_protocol::time::WallTime;
use bytes::Bytes;

/// Every listed backup verifies and restores, with unchanged expiry times. It has each value
/// acknowledged before it began and not replaced since, none deleted or replaced before, and none
/// that was never written. Through outages, drops and wrong clocks, the newest copy of each
/// keyspace is kept and chosen. A restored key replaces no newer write.
pub const INVARIANT: &str = "I27 a backup restores";

/// After an object of the change log is lost, a restore to the latest time has the last recorded
/// mark, or reports an omission.
pub const OMISSIONS: &str = "I54 a restore names what it leaves out";

/// The values of one key with their expiry times.
pub type Values = BTreeMap<Bytes, Option<WallTime>>;

/// The history of one value. Its times come from the clock of the machine that writes the values and takes the backups.
#[derive(Clone, Copy, Debug, Default)]
pub struct Life {
    /// The value's expiry time, which is after the end of any run.
    pub expires_at: Option<WallTime>,
    /// When the value's put was sent.
    pub sent: WallTime,
    /// When the put was acknowledged.
    pub acked: Option<WallTime>,
    /// When the first write that replaces the value was sent.
    pub replacement_sent: Option<WallTime>,
    /// When a write that replaces the value was first acknowledged.
    pub replaced: Option<WallTime>,
}

/// Checks the `restored` values of a key against a backup that ran `during` this time, and describes any error.
pub fn judge(
    written: &BTreeMap<Bytes, Life>,
    during: &Range<WallTime>,
    restored: &Values,
) -> Option<String> {
    let is_before = |at: Option<WallTime>| at.is_some_and(|at| at < during.start);
    let is_due = |life: &Life| {
        is_before(life.acked) && life.replacement_sent.is_none_or(|at| at > during.end)
    };
    if let Some((value, _)) =
        written.iter().find(|(value, life)| is_due(life) && !restored.contains_key(*value))
    {
        return Some(format!("lacks {value:?}, which was acknowledged before the backup"));
    }
    restored.iter().find_map(|(value, expires_at)| {
        match written.get(value).filter(|life| life.sent <= during.end) {
            None => Some(format!("has {value:?}, which had not been written")),
            Some(life) if is_before(life.replaced) => {
                Some(format!("has {value:?}, which was deleted or replaced before the backup"))
            }
            Some(life) => (life.expires_at != *expires_at).then(|| {
                format!(
                    "has {value:?} with the expiry {expires_at:?} instead of {:?}",
                    life.expires_at
                )
            }),
        }
    })
}
