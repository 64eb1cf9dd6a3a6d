//! Applies certificate revocation lists, and forwards them to all other nodes.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{
    Failure, Invalid, PeerReply, PeerRequest, Reply, Revocations, RevocationsReport,
};

use super::{NodeAnswer, Reports};

impl Reports {
    /// Applies the revocation `lists` here and on all reachable nodes. The others receive them when they reconnect.
    pub(super) async fn revocations(&self, lists: &str, deadline: MonoTime) -> Reply {
        let lists = match self.revoke(lists).await {
            PeerReply::Revocations { lists } => lists,
            PeerReply::Failed(failure) => return Reply::Failed(failure),
            _ => String::new(),
        };
        let read = |reply| matches!(reply, PeerReply::Revocations { .. }).then_some(());
        let request = PeerRequest::Revocations { lists: lists.clone() };
        let answers = self.everyone(&request, deadline, std::future::ready(()), read).await;
        let report = |NodeAnswer { node, dc, told }| RevocationsReport { node, dc, told };
        Reply::Revocations(Revocations { lists, nodes: answers.into_iter().map(report).collect() })
    }

    /// Applies the revocation `lists` on this node.
    pub(crate) async fn revoke(&self, lists: &str) -> PeerReply {
        let Some(certificates) = &self.parts.certificates else {
            let detail = "this node has no certificates".to_owned();
            return PeerReply::Failed(Failure::Invalid(Invalid::Message { detail }));
        };
        match certificates.revoke(lists).await {
            Ok(revoked) => PeerReply::Revocations { lists: revoked.to_pem() },
            Err(failure) => PeerReply::Failed(failure),
        }
    }
}
