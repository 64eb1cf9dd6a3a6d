//! Asks one node for its cluster, without routing or retries.

use std::sync::Arc;

use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{ClusterClaim, ClusterView, Reply, Request};
use futures_util::future::join;
use tokio::time::timeout;

use super::attempt::{self, Unanswered};
use super::{Answer, Job, Limits};
use crate::error::{Error, Operation};
use crate::link::Link;
use crate::profile::Profile;

pub(super) const NO_ANSWER: &str = "no answer in time";

/// A node's view, and the cluster that the view describes.
#[derive(Clone, Debug)]
pub(super) struct Discovery {
    pub(super) link: Arc<Link>,
    pub(super) view: ClusterView,
    pub(super) claim: Arc<ClusterClaim>,
}

impl Discovery {
    /// Asks the node of `link`.
    pub(super) async fn fetch(link: Arc<Link>) -> Result<Self, Error> {
        let job = Job::control(Request::Cluster, Operation::Read, &Profile::new());
        let answer = attempt::once(&link, &job, Epoch(0), job.limits.deadline);
        let (answer, greeting) = join(answer, claim_of(&link, Epoch(0))).await;
        if let Err(error @ Error::OlderRelease { .. }) = greeting {
            return Err(error);
        }
        let node = link.node();
        let view = view_in(answer.map_err(|unanswered| match unanswered {
            Unanswered::Hopeless(error) => error,
            Unanswered::Failed { failure, .. } => {
                Error::Failed { node: node.clone(), operation: Operation::Read, failure }
            }
            Unanswered::NotSent(reason) | Unanswered::Lost(reason) => {
                Error::unreachable(node.as_str(), &reason)
            }
            Unanswered::TimedOut => Error::unreachable(node.as_str(), &NO_ANSWER),
        })?)?;
        let claim = claim_of(&link, view.topology.epoch()).await?;
        Ok(Self { link, view, claim })
    }
}

/// [`Link::claim`] with the timeout of an administrative request.
pub(super) async fn claim_of(link: &Link, epoch: Epoch) -> Result<Arc<ClusterClaim>, Error> {
    let claim = timeout(Limits::control(&Profile::new()).allowed, link.claim(epoch)).await;
    claim.unwrap_or_else(|_| Err(Error::unreachable(link.node().as_str(), &NO_ANSWER)))
}

/// The view in `answer`, with the full topology if the payload has it.
pub(super) fn view_in(answer: Answer) -> Result<ClusterView, Error> {
    match answer.reply {
        Reply::Cluster(mut view) => {
            if let Ok(topology) = Topology::from_document(&answer.payload) {
                view.topology = topology;
            }
            Ok(view)
        }
        _ => Err(answer.unexpected()),
    }
}
