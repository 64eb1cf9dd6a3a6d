//! Lists a range of keys for the coordinator of a scan.

use atoll_protocol::ids::Epoch;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, RangeRequest};
use bytes::Bytes;

use super::apply::Planned;
use super::{PeerService, storage_failure};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{ReplicaError, StoredKey};

impl PeerService {
    /// Answers another node with a list of keys.
    pub(super) async fn list(
        &self,
        request: RangeRequest,
        deadline: MonoTime,
        planned: Epoch,
    ) -> (PeerReply, Bytes) {
        match self.list_own(request, deadline, planned).await {
            Ok((reply, records)) => (reply, records),
            Err(error) => (storage_failure(&error), Bytes::new()),
        }
    }

    async fn list_own(
        &self,
        request: RangeRequest,
        deadline: MonoTime,
        epoch: Epoch,
    ) -> Result<(PeerReply, Bytes), ReplicaError> {
        let replica = &self.parts.deps.replica;
        let malformed = || ReplicaError::Storage("a range without a token".to_owned());
        let token = StoredKey::head(&request.start).ok_or_else(malformed)?;
        let partition = replica.partitions().partition_of(token);
        let request_for = Planned { keyspace: request.keyspace, partition, epoch };
        let check_admitted = || {
            let admitted = self.check_admitted(request_for);
            if admitted.is_err() && seeded_bug(Mutant::GivenAwayIsEmpty) {
                Ok(())
            } else {
                admitted
            }
        };
        check_admitted()?;
        let (reply, records) = replica.list(request, deadline).await?;
        // The partition may have been handed over and dropped meanwhile.
        check_admitted()?;
        Ok((PeerReply::Range(reply), records.concat().into()))
    }
}
