//! Revoked certificates: the asked node takes the lists, and tells all others.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{
    Failure, Invalid, PeerReply, PeerRequest, Reply, Revocations, RevocationsReport,
};

use super::{NodeAnswer, Reports};

impl Reports {
    /// Refuses what is on `lists`, here and at all nodes that can be told. Others learn it when they are back.
    pub(super) async fn revocations(&self, lists: &str, deadline: MonoTime) -> Reply {
        let lists = match self.revoke(lists).await {
            PeerReply::Revocations { lists } => lists,
            PeerReply::Failed(failure) => return Reply::Failed(failure),
            _ => String::new(),
        };
        let read = |reply| matches!(reply, PeerReply::Revocations { .. }).then_some(());
        let request = PeerRequest::Revocations { lists: lists.clone() };
        let told = self.everyone(&request, deadline, std::future::ready(()), read).await;
        let report = |NodeAnswer { node, dc, told }| RevocationsReport { node, dc, told };
        Reply::Revocations(Revocations { lists, nodes: told.into_iter().map(report).collect() })
    }

    /// Refuses what is on `lists` at this node.
    pub(in crate::request::service) async fn revoke(&self, lists: &str) -> PeerReply {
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
