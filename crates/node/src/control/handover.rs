//! The handover of a stopping node. A forwarded write that is in flight when its connection closes has an unknown outcome, so the
//! node first waits until no peer has one and none will send another.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use serde::{Deserialize, Serialize};

use crate::cluster::net::PeerMethod;
use crate::cluster::state::Impairment;
use crate::deps::Deps;
use crate::runtime::join::join_all;

/// Both the request and the reply of the handover call. Neither carries any data.
#[derive(Serialize, Deserialize)]
pub(crate) struct Handover {}

impl PeerMethod for Handover {
    const NAME: &'static str = "node.handover";
    type Reply = Self;
}

/// Rejects forwarded writes from now on, and waits for the confirmation of each live peer .
pub(crate) async fn hand_over(deps: &Deps, deadline: MonoTime) {
    let Deps { env, cluster, peers, .. } = deps;
    cluster.health.update(&[(Impairment::Stopping, true)]);
    let asked = cluster.others().filter(|node| !peers.is_quiet(*node, env.mono()));
    join_all(asked.map(|node| peers.invoke(node, &Handover {}, deadline).into_future())).await;
}

/// Stops forwarding to `stopping`, and replies once the writes in flight have ended.
pub(crate) async fn answer_handover(
    deps: &Deps,
    stopping: NodeIndex,
    deadline: MonoTime,
) -> Handover {
    deps.env.until(deadline, deps.peers.end_forwarding(stopping)).await;
    Handover {}
}
