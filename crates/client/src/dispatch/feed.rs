//! Sends the request for one page of a change feed, which may be a long poll.

use std::time::Duration;

use atoll_protocol::dispatch::Reach;
use atoll_protocol::feed::{FeedPage, ReadFeed, WAIT_MAX};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{Call, Extensions, Reply, Request};
use bytes::Bytes;

use super::{Aim, Dispatcher, Job, Limits};
use crate::error::{Error, Operation};
use crate::profile::Profile;

/// Lower bound of the default deadline, because a page may examine many keys.
const DEADLINE_MIN: Duration = Duration::from_secs(10);

impl Dispatcher {
    /// Reads a page, whose values all have valid type tags. `deadline` is in addition to the request's wait.
    pub(crate) async fn read_feed(
        &self,
        request: &ReadFeed,
        profile: &Profile,
        deadline: Option<Duration>,
    ) -> Result<FeedPage, Error> {
        let deadline = deadline.unwrap_or(profile.deadline.max(DEADLINE_MIN));
        let wait = request.wait.min(WAIT_MAX);
        let limits = Limits::begin(profile, wait.saturating_add(deadline));
        // A long poll is not watched, or every idle feed would keep probing its node.
        let limits = if wait.is_zero() {
            limits.watched()
        } else {
            Limits { attempt_timeout: wait + deadline / 2, is_long_poll: true, ..limits }
        };
        let job = Job {
            request: Request::Call(Call::new(request)),
            payload: Bytes::new(),
            operation: Operation::Read,
            aim: self.aim_of_feed(request),
            limits,
            extensions: Extensions::NONE,
        };
        let answer = self.run(&job).await?;
        let Reply::Call(json) = &answer.reply else { return Err(answer.unexpected()) };
        let page = FeedPage::decode(json, &answer.payload)
            .map_err(|error| answer.malformed(&error.to_string()))?;
        if page
            .states
            .iter()
            .flat_map(|state| &state.values)
            .any(|(_, value)| ValueType::untag(value).is_none())
        {
            return Err(answer.malformed("a value has an unknown type"));
        }
        Ok(page)
    }

    fn aim_of_feed(&self, request: &ReadFeed) -> Aim {
        // Datacenter failover does not apply: any other datacenter would refuse a local cursor.
        let reach = if self.snapshot().is_serial(&request.keyspace) {
            Reach::AllDcs
        } else {
            Reach::of(request.level.unwrap_or(Level::LocalQuorum))
        };
        let key = request.keys.prefix.clone();
        // Feeds of whole keyspaces are spread over all nodes.
        let token = key.is_empty().then(|| Token(self.prng.bits()));
        Aim::Key { keyspace: request.keyspace.clone(), key, token, reach }
    }
}
