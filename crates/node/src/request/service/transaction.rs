//! Checks a transaction from a client, a gateway or a peer, and begins it.

use std::sync::Arc;

use atoll_protocol::ids::{KeyspaceId, Name, NodeIndex};
use atoll_protocol::serial::Action;
use atoll_protocol::time::{ExpiryBound, MonoTime};
use atoll_protocol::topology::{ClusterVersion, Right};
use atoll_protocol::transaction::{Limits, Program, Results, Transaction, decision_key};
use atoll_protocol::wire::{ErrorCode, Failure, Invalid};
use bytes::Bytes;

use super::params::RequestParams;
use crate::request::accounts::Slot;
use crate::request::changes::{DriveTransaction, Driven, Forwarded, TransactionRequest};
use crate::request::check::check_typed;
use crate::request::coordinator::Target;
use crate::request::reports::Reports;
use crate::telemetry::Arrival;

/// Runs `transaction` in the keyspace `name`. Also returns the ID of that keyspace.
pub(super) async fn run(
    reports: &Reports,
    name: &Name,
    transaction: Arc<Transaction>,
    params: RequestParams,
    measurement: Option<Slot>,
) -> Result<(KeyspaceId, Results), Failure> {
    let request = request_of(reports, name, transaction, params)?;
    let keyspace = request.keyspace.id;
    *request.measurement.lock() = measurement.map(|slot| {
        Box::new(move |failure: Option<&Failure>, now| slot.measure(failure, now)) as _
    });
    Ok((keyspace, reports.parts.key_changes.transact(request).await?.results))
}

fn request_of(
    reports: &Reports,
    name: &Name,
    transaction: Arc<Transaction>,
    params: RequestParams,
) -> Result<TransactionRequest, Failure> {
    let parts = &reports.parts;
    let target = Target::locate(&parts.deps.cluster, name, decision_key(transaction.id))?;
    params.check_keyspace(&target.keyspace)?;
    check(&target, &transaction.program)?;
    if transaction.program.right() != Right::Read
        && transaction.id.is_too_new(parts.deps.env.wall())
    {
        let detail = "its time is more than ten minutes ahead; correct the client's clock";
        return Err(Failure::coded(ErrorCode::RequestExpired, detail));
    }
    let limits = Limits::new((*target.keyspace).clone(), reports.sizes.check_quota(&target).err());
    let (keyspace, arrival) = (target.keyspace.clone(), params.arrival);
    let deadline = params.deadline.min(arrival.at.after(parts.purge.get_max()));
    let (forwarded, measurement, waited) = Default::default();
    Ok(TransactionRequest {
        keyspace,
        transaction,
        limits,
        forwarded,
        deadline,
        arrival,
        measurement,
        waited,
    })
}

/// Drives a transaction that a peer has forwarded.
pub(super) async fn drive(
    reports: &Reports,
    from: NodeIndex,
    drive: DriveTransaction,
    payload: Bytes,
    deadline: MonoTime,
) -> Result<Driven, Failure> {
    let deps = &reports.parts.deps;
    let transaction = Arc::new(Transaction::decode(&drive.call, payload)?);
    let view = deps.cluster.view();
    // The sender may have learned first of the keyspace or of the cluster version, so another replica may accept it.
    if view.keyspace(&drive.call.keyspace).is_none_or(|found| found.id != drive.keyspace)
        || view.topology.cluster_version() < ClusterVersion::V7
    {
        return Err(reports.parts.not_serving("its topology differs from the sender's"));
    }
    let arrival = Arrival { at: deps.env.mono(), trace: None };
    let params = RequestParams {
        local: deps.cluster.own_dc(),
        deadline,
        arrival,
        expected: None,
        expiry_bound: ExpiryBound::Exact,
    };
    let request = request_of(reports, &drive.call.keyspace, transaction, params)?;
    let forwarded = Some(Forwarded { from, contended: drive.contended });
    reports.parts.key_changes.transact(TransactionRequest { forwarded, ..request }).await
}

fn check(target: &Target, program: &Program) -> Result<(), Failure> {
    let keyspace = &target.keyspace;
    if !keyspace.id.is_serial() {
        let detail = format!(
            "transactions need a serial keyspace, and `{}` is of the kind {}; create one with `atoll keyspace create NAME --kind serial`",
            keyspace.name,
            target.kind.name()
        );
        return Err(Invalid::Keyspace { detail }.into());
    }
    let finalized = target.view.topology.require_version(ClusterVersion::V7, "a transaction");
    finalized.map_err(|refusal| Failure::unsupported(refusal.to_string()))?;
    let Program::Writes(writes) = program else { return Ok(()) };
    for write in writes {
        // Its size is checked with the other limits, so that the failure names its operation.
        if let Action::PutTyped(value_type, ..) = write.change.action
            && let Err(invalid) = check_typed(target, value_type, &write.value)
            && !matches!(invalid, Invalid::TooLarge { .. })
        {
            return Err(invalid.into());
        }
    }
    Ok(())
}
