//! The session tokens in responses: the limit `gateway.session_bytes_max`.
//!
//! Invariant: with a limit, no `Atoll-Session` header exceeds it.

use atoll_client::{Session, SessionToken};

use super::problem::{Code, Problem};

/// Bytes by which a known key is expected to grow at most: two more writers.
const KNOWN_KEY_BYTES: usize = 2 * 16;

/// The same for a new key, without its name and keyspace: the framing and six writers.
const NEW_KEY_BYTES: usize = 30 + 6 * 16;

pub(super) struct SessionTokens {
    pub(super) header_bytes_max: Option<usize>,
}

impl SessionTokens {
    /// Refuses a request for `key` before it has any effect, if its token may not fit afterwards.
    pub(super) fn check_space(
        &self,
        session: &Session,
        keyspace: &str,
        key: &[u8],
    ) -> Result<(), Problem> {
        if self.header_bytes_max.is_none() {
            return Ok(());
        }
        let token: SessionToken = session.token();
        let growth = if token.contains(keyspace, key) {
            KNOWN_KEY_BYTES
        } else {
            NEW_KEY_BYTES + keyspace.len() + key.len()
        };
        self.check_length(token.to_compact_string().len() + (growth * 4).div_ceil(3))
    }

    /// The value of the header. After [`check_space`](Self::check_space), it fails only for a key with unusually many writers.
    pub(super) fn header(&self, session: &Session) -> Result<String, Problem> {
        let text = session.token().to_compact_string();
        self.check_length(text.len()).map(|()| text)
    }

    fn check_length(&self, length: usize) -> Result<(), Problem> {
        let Some(limit) = self.header_bytes_max.filter(|limit| length > *limit) else {
            return Ok(());
        };
        Err(Problem::new(
            Code::SessionTooLarge,
            format!(
                "the session token would exceed {limit} bytes (gateway.session_bytes_max); start a new session, or send it in the body of a batch"
            ),
        ))
    }
}
