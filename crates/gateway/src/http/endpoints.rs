//! The table of endpoints.

use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::patch;
use hyper::Method;

use super::params::Param::{
    self, By, Contains, Context, Create, Cursor, ExpiresAt, Field, Flags, From, Key, KeysOnly,
    Level, Limit, LowestFirst, Max, Min, MinExpiresAt, Prefix, Rank, RenewTtl, Reverse, Score,
    Segment, Session, SiblingsOnly, Sloppy, Timeout, To, Top, Ttl, Types,
};

/// The body of a batch: two values of the largest size in base64, or a thousand of 4 KiB.
pub(super) const BATCH_BYTES_MAX: usize = 4 << 20;

/// The body of an edit: a collection of the largest size in base64, with room for the JSON syntax.
const EDIT_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX_CEILING;

/// The body of a query: a group and nine operands of 1 KiB with every byte escaped, and a cursor of 15 KiB.
const QUERY_BYTES_MAX: usize = 96 << 10;

/// The body of a feed request: a cursor with three positions for each of 1,024 nodes.
const CHANGES_BYTES_MAX: usize = 256 << 10;

/// What an endpoint does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Get,
    Put,
    Delete,
    Touch,
    Add,
    Edit,
    Patch,
    Lookup,
    Batch,
    Scan,
    Query,
    Indexes,
    Changes,
    Keyspaces,
    Keyspace,
    Status,
}

/// An operation with one of its paths.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint {
    pub(super) operation: Operation,
    pub(super) path: &'static str,
}

pub(super) const ENDPOINTS: [Endpoint; 24] = [
    Operation::Get.at("/v1/keyspaces/{keyspace}/keys/{key}"),
    Operation::Put.at("/v1/keyspaces/{keyspace}/keys/{key}"),
    Operation::Delete.at("/v1/keyspaces/{keyspace}/keys/{key}"),
    Operation::Touch.at("/v1/keyspaces/{keyspace}/touch/{key}"),
    Operation::Get.at("/v1/keyspaces/{keyspace}/keys"),
    Operation::Put.at("/v1/keyspaces/{keyspace}/keys"),
    Operation::Delete.at("/v1/keyspaces/{keyspace}/keys"),
    Operation::Touch.at("/v1/keyspaces/{keyspace}/touch"),
    Operation::Add.at("/v1/keyspaces/{keyspace}/add/{key}"),
    Operation::Add.at("/v1/keyspaces/{keyspace}/add"),
    Operation::Edit.at("/v1/keyspaces/{keyspace}/edit/{key}"),
    Operation::Edit.at("/v1/keyspaces/{keyspace}/edit"),
    Operation::Patch.at("/v1/keyspaces/{keyspace}/keys/{key}"),
    Operation::Patch.at("/v1/keyspaces/{keyspace}/keys"),
    Operation::Lookup.at("/v1/keyspaces/{keyspace}/lookup/{key}"),
    Operation::Lookup.at("/v1/keyspaces/{keyspace}/lookup"),
    Operation::Batch.at("/v1/keyspaces/{keyspace}/batch"),
    Operation::Scan.at("/v1/keyspaces/{keyspace}/scan"),
    Operation::Query.at("/v1/keyspaces/{keyspace}/query/{index}"),
    Operation::Indexes.at("/v1/keyspaces/{keyspace}/indexes"),
    Operation::Changes.at("/v1/keyspaces/{keyspace}/changes"),
    Operation::Keyspace.at("/v1/keyspaces/{keyspace}"),
    Operation::Keyspaces.at("/v1/keyspaces"),
    Operation::Status.at("/v1/status"),
];

impl Operation {
    const fn at(self, path: &'static str) -> Endpoint {
        Endpoint { operation: self, path }
    }

    /// Its name in metrics and in the OpenAPI document.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Touch => "touch",
            Self::Add => "add",
            Self::Edit => "edit",
            Self::Patch => "patch",
            Self::Lookup => "lookup",
            Self::Batch => "batch",
            Self::Scan => "scan",
            Self::Query => "query",
            Self::Indexes => "indexes",
            Self::Changes => "changes",
            Self::Keyspaces => "keyspaces",
            Self::Keyspace => "keyspace",
            Self::Status => "status",
        }
    }

    pub(super) fn summary(self) -> &'static str {
        match self {
            Self::Get => "Read a value. Concurrent values are a 409 that lists them",
            Self::Put => "Write a value. Without a context it replaces the current ones",
            Self::Delete => "Delete a key. This succeeds for a key that does not exist",
            Self::Touch => "Extend a key's TTL, and read its value",
            Self::Add => "Add to a counter, and read the sum",
            Self::Edit => "Change a map, set or sorted set atomically",
            Self::Patch => "Change fields of a JSON value atomically, and read the new value",
            Self::Lookup => {
                "Read a part of a collection: exactly one of field, contains, score, rank and top"
            }
            Self::Batch => {
                "Run several operations, each with its own result. A batch is not atomic"
            }
            Self::Scan => {
                "List a page of keys. Continue until there is no cursor, even after an empty page"
            }
            Self::Query => {
                "Find a page of values by an index. Continue until there is no cursor, even after an empty page"
            }
            Self::Indexes => "List the secondary indexes, with the progress of their builds",
            Self::Changes => "Read a page of a change feed, waiting for a change if there is none",
            Self::Keyspaces => "List the keyspaces that the caller may use",
            Self::Keyspace => "Show the settings of a keyspace",
            Self::Status => "Show the nodes of the cluster and their conditions",
        }
    }

    pub(super) fn method(self) -> Method {
        match self {
            Self::Put => Method::PUT,
            Self::Delete => Method::DELETE,
            Self::Patch => Method::PATCH,
            Self::Touch | Self::Add | Self::Edit | Self::Batch | Self::Query | Self::Changes => {
                Method::POST
            }
            Self::Get
            | Self::Lookup
            | Self::Scan
            | Self::Indexes
            | Self::Keyspaces
            | Self::Keyspace
            | Self::Status => Method::GET,
        }
    }

    /// Whether it changes nothing. A query is a `POST` only because it has a body.
    pub(super) fn is_read(self) -> bool {
        self == Self::Query || self.method().is_safe()
    }

    /// Whether it takes `If-Match` and `If-None-Match`.
    pub(super) fn takes_condition(self) -> bool {
        matches!(self, Self::Put | Self::Delete | Self::Patch)
    }

    /// Its parameters; the key is first.
    pub(super) fn params(self) -> &'static [Param] {
        match self {
            Self::Get => &[Key, Level, Timeout, Session, Types],
            Self::Put => &[
                Key,
                Level,
                Timeout,
                Session,
                Ttl,
                ExpiresAt,
                MinExpiresAt,
                Context,
                Sloppy,
                Flags,
            ],
            Self::Delete => &[Key, Level, Timeout, Session, Context, Sloppy],
            Self::Touch => &[Key, Level, Timeout, Session, Ttl, Types],
            Self::Add => &[Key, Level, Timeout, Session, Ttl, RenewTtl, By, Min, Max],
            Self::Edit => &[Key, Level, Timeout, Session, Ttl, RenewTtl],
            Self::Patch => &[Key, Level, Timeout, Session, Create],
            Self::Lookup => {
                &[Key, Level, Timeout, Session, Field, Contains, Score, Rank, Top, LowestFirst]
            }
            Self::Batch => &[Level, Timeout, Session, Sloppy, Types],
            Self::Scan => &[
                Level,
                Timeout,
                Prefix,
                From,
                To,
                Limit,
                Cursor,
                KeysOnly,
                SiblingsOnly,
                Types,
                Reverse,
                Segment,
            ],
            Self::Query => &[Level, Timeout, Limit, Cursor, KeysOnly, Types, Reverse],
            Self::Changes => &[Level, Timeout, Limit],
            Self::Indexes | Self::Keyspaces | Self::Keyspace | Self::Status => &[],
        }
    }

    /// Whether it takes an `Idempotency-Key` header.
    pub(super) fn takes_request_id(self) -> bool {
        matches!(self, Self::Add | Self::Edit)
    }

    pub(super) fn body_bytes_max(self) -> usize {
        match self {
            Self::Put => RECORD_BYTES_MAX_CEILING,
            Self::Edit => EDIT_BYTES_MAX,
            Self::Patch => patch::TEXT_BYTES_MAX,
            Self::Query => QUERY_BYTES_MAX,
            Self::Batch => BATCH_BYTES_MAX,
            Self::Changes => CHANGES_BYTES_MAX,
            _ => 0,
        }
    }
}

impl Endpoint {
    pub(super) fn has_key_in_path(self) -> bool {
        self.path.ends_with("{key}")
    }

    /// The parameters that are not in the path.
    pub(super) fn params(self) -> &'static [Param] {
        match self.operation.params() {
            [Key, others @ ..] if self.has_key_in_path() => others,
            all => all,
        }
    }
}
