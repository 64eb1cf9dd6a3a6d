//! One page of a change feed, as a long poll. The cursor is in the body because it grows with the cluster.

use std::time::Duration;

use atoll_client::{Error, ErrorCode, Feed, FeedCursor, KeyState, Keyspace};
use atoll_protocol::feed::WAIT_MAX;
use atoll_protocol::scan::SEGMENTS_MAX;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hang_up::HangUp;
use super::json::{Value, rfc3339, text_or_base64, values_of};
use super::params::Options;
use super::problem::{Code, Problem};
use super::reply::Reply;

/// Below the 30 s after which many HTTP clients give up.
const WAIT_DEFAULT: Duration = Duration::from_secs(20);

/// Selects a page of a feed. Every request of a feed must have the same keys, segment and level.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangesRequest {
    /// The cursor of the previous page. Without one, a new feed begins.
    cursor: Option<String>,
    /// Begin a new feed with all existing keys. Ignored with a cursor.
    from_start: Option<bool>,
    /// Only this key. Use at most one of `key`, `key_base64`, `prefix` and `prefix_base64`.
    key: Option<String>,
    /// The key in base64.
    key_base64: Option<String>,
    /// Only keys with this prefix.
    prefix: Option<String>,
    /// The prefix in base64.
    prefix_base64: Option<String>,
    segment: Option<FeedSegment>,
    /// The longest wait for a change, in addition to `timeout`. Default: 20.
    #[schemars(range(min = 0, max = WAIT_MAX.as_secs()))]
    wait_seconds: Option<f64>,
}

/// One of several equal parts of the keys, for parallel consumers.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FeedSegment {
    /// Its number, from 0.
    index: u32,
    /// The number of segments.
    #[schemars(range(min = 1, max = SEGMENTS_MAX))]
    of: u32,
}

/// A page of a change feed.
#[derive(Serialize, JsonSchema)]
pub(super) struct ChangesPage {
    /// Each replaces the earlier states of its key. May be empty.
    states: Vec<FeedState>,
    /// Pass it to get the next page, even if this one is empty.
    cursor: String,
    /// Null unless this page completes a pass.
    mark: Option<FeedMark>,
}

/// The state of a changed key.
#[derive(Serialize, JsonSchema)]
struct FeedState {
    /// The key, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The key in base64, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    /// Whether the key was deleted or has expired.
    deleted: bool,
    /// Oldest first; more than one are siblings. Includes Redis collections.
    values: Vec<Value>,
    /// The context for the next write of the key.
    context: String,
    /// The version of the value, in a serial keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// Present if the siblings exceed 15 MiB. Some are then omitted, and the context is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    truncated: Option<bool>,
}

/// Every write acknowledged before `time` is covered, if its quorum intersects the feed's.
#[derive(Serialize, JsonSchema)]
struct FeedMark {
    /// When the pass began (RFC 3339).
    time: String,
    /// The datacenters whose LOCAL_QUORUM writes are covered.
    datacenters: Vec<String>,
}

pub(super) async fn serve(
    keyspace: Keyspace,
    options: &Options,
    body: &[u8],
    hang_up: &HangUp,
) -> Result<Reply, Problem> {
    let request: ChangesRequest = match body {
        [] => ChangesRequest::default(),
        _ => serde_json::from_slice(body).map_err(|error| {
            Problem::invalid(format!("the body is not a feed request: {error}"))
        })?,
    };
    let mut feed = request.configure(keyspace.changes())?;
    if let Some(level) = options.level {
        feed = feed.level(level);
    }
    if let Some(timeout) = options.timeout {
        feed = feed.deadline(timeout);
    }
    if let Some(limit) = options.scan.limit {
        feed = feed.page_size(limit);
    }
    let page = tokio::select! {
        biased;
        page = feed.next_page() => page,
        // The client still expects a page: it may have closed only its sending side, or the gateway stops.
        () = hang_up.wait() => feed.wait(Duration::ZERO).next_page().await,
    };
    let page = page.map_err(problem_of)?;
    Ok(Reply::json(&ChangesPage {
        states: page.states().iter().map(FeedState::from).collect(),
        cursor: page.cursor().to_string(),
        mark: page.mark().map(|mark| FeedMark {
            time: rfc3339(mark.time()),
            datacenters: mark.datacenters().iter().map(ToString::to_string).collect(),
        }),
    }))
}

impl ChangesRequest {
    fn configure(self, feed: Feed) -> Result<Feed, Problem> {
        let decode = |text: String| {
            STANDARD.decode(text).map_err(|error| {
                Problem::invalid(format!("the key or prefix is not base64: {error}"))
            })
        };
        let mut feed = match (self.key, self.key_base64, self.prefix, self.prefix_base64) {
            (Some(key), None, None, None) => feed.key(key),
            (None, Some(key), None, None) => feed.key(decode(key)?),
            (None, None, prefix, None) => feed.prefix(prefix.unwrap_or_default()),
            (None, None, None, Some(prefix)) => feed.prefix(decode(prefix)?),
            _ => {
                return Err(Problem::invalid(
                    "use only one of `key`, `key_base64`, `prefix` and `prefix_base64`",
                ));
            }
        };
        if let Some(FeedSegment { index, of }) = self.segment {
            feed = feed.segment(index, of);
        }
        if let Some(text) = self.cursor {
            let cursor = text.parse::<FeedCursor>();
            feed = feed.after(
                cursor.map_err(|error| Problem::new(Code::TokenMismatch, error.to_string()))?,
            );
        } else if self.from_start == Some(true) {
            feed = feed.from_start();
        }
        match self.wait_seconds.map_or(Ok(WAIT_DEFAULT), Duration::try_from_secs_f64) {
            Ok(wait) if wait <= WAIT_MAX => Ok(feed.wait(wait)),
            _ => {
                Err(Problem::invalid(format!("`wait_seconds` must be 0 to {}", WAIT_MAX.as_secs())))
            }
        }
    }
}

impl From<&KeyState> for FeedState {
    fn from(state: &KeyState) -> Self {
        let (key, key_base64) = text_or_base64(state.key());
        let found = state.versions();
        Self {
            key,
            key_base64,
            deleted: found.is_none() && !state.is_truncated(),
            values: values_of(found),
            context: found.context().to_base64url(),
            version: found.version().map(|version| version.0),
            truncated: state.is_truncated().then_some(true),
        }
    }
}

fn problem_of(error: Error) -> Problem {
    let code = match error.code() {
        Some(ErrorCode::CursorExpired) => Code::CursorExpired,
        Some(ErrorCode::CursorNotLocal) => Code::CursorNotLocal,
        Some(ErrorCode::CursorInvalid) => Code::TokenMismatch,
        _ => return error.into(),
    };
    Problem::new(code, error.to_string())
}
