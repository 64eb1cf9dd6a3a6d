//! The handover of a stopping node. A forwarded write that is in flight when its connection closes has an unknown outcome, so the
//! node first waits until no peer has one and none will send another.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Call, Effect, Feature, Method, PeerReply, PeerRequest, Rule, to_json};
use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::cluster::state::Impairment;
use crate::deps::Deps;
use crate::healing::data_dir::Directory;

/// The name of the call. Only peers make it.
pub(crate) const HANDOVER_METHOD: &str = "node.handover";

/// Both the request and the reply of the handover call. Neither carries any data.
#[derive(Serialize, Deserialize)]
struct Handover {}

impl Method for Handover {
    const NAME: &'static str = HANDOVER_METHOD;
    const EFFECT: Effect = Effect::Report;
    type Reply = Self;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("stopping a node")
    }
}

/// Rejects forwarded writes from now on, and waits for the confirmation of each live peer that supports the call.
pub(crate) async fn hand_over(deps: &Deps, directory: &Directory, deadline: MonoTime) {
    let Deps { env, cluster, peers, .. } = deps;
    cluster.health.update(&[(Impairment::Stopping, true)]);
    let request = PeerRequest::Call(Call::new(&Handover {}));
    let asked = cluster.view().topology.node_indices().filter(|node| {
        *node != cluster.own()
            && !peers.is_quiet(*node, env.mono())
            && directory.knows(*node, Feature::Health)
    });
    join_all(asked.map(|node| peers.call(node, &request, Bytes::new(), deadline))).await;
}

/// Stops forwarding to `stopping`, and replies once the writes in flight have ended.
pub(crate) async fn answer_handover(
    deps: &Deps,
    stopping: NodeIndex,
    deadline: MonoTime,
) -> PeerReply {
    deps.env.until(deadline, deps.peers.end_forwarding(stopping)).await;
    PeerReply::Call(to_json(&Handover {}))
}
