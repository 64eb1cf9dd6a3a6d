//! A key and its values, as they pass between the cluster and the repository.

use atoll_protocol::record::ValueType;
use atoll_protocol::time::WallTime;
use bytes::Bytes;
use smallvec::SmallVec;

/// One value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Value {
    pub(crate) bytes: Bytes,
    pub(crate) value_type: ValueType,
    pub(crate) expires_at: Option<WallTime>,
}

/// The values of a key, oldest first.
pub(crate) type Values = SmallVec<Value, 1>;

/// A key as the cluster has it.
pub(crate) struct Record {
    pub(crate) key: Bytes,
    pub(crate) digest: u64,
    pub(crate) values: Values,
    pub(crate) is_truncated: bool,
}

impl Value {
    pub(crate) fn is_live(&self, now: WallTime) -> bool {
        self.expires_at.is_none_or(|at| at > now)
    }
}

/// The size of a key and its values.
pub(crate) fn size_of(key: &[u8], values: &[Value]) -> u64 {
    (key.len() + values.iter().map(|value| value.bytes.len()).sum::<usize>()) as u64
}
