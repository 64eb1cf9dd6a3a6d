//! Reports the admin and gateway addresses of each node.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{
    ADMIN_LISTENER, ListenerStatus, ListenersReport, PeerReply, PeerRequest, Reply,
};

use super::{NodeAnswer, Reports};

impl Reports {
    /// Asks every node for its sockets.
    pub(super) async fn listeners(&self, deadline: MonoTime) -> Reply {
        let read = |reply| match reply {
            PeerReply::Listeners(listeners) => Some(listeners),
            _ => None,
        };
        let own = async { self.own_listeners() };
        let answers = self.everyone(&PeerRequest::Listeners, deadline, own, read).await;
        let report = |NodeAnswer { node, dc, told }| ListenersReport { node, dc, told };
        Reply::Listeners(answers.into_iter().map(report).collect())
    }

    /// The sockets of this node.
    pub(crate) fn own_listeners(&self) -> Vec<ListenerStatus> {
        let admin = self.parts.facts.admin.map(|address| ListenerStatus {
            name: ADMIN_LISTENER.to_owned(),
            address: address.to_string(),
        });
        admin.into_iter().chain(self.protocols.listeners()).collect()
    }
}
