//! Checks a transaction from a client, a gateway or a peer, and begins it.

use std::sync::Arc;

use atoll_protocol::ids::{KeyspaceId, Name, NodeIndex};
use atoll_protocol::serial::Action;
use atoll_protocol::time::{ExpiryBound, MonoTime};
use atoll_protocol::topology::{ClusterVersion, Right};
use atoll_protocol::transaction::{
    Limits, Placed, Program, Results, RunAcross, Transaction, commit_order, decision_key,
};
use atoll_protocol::wire::{ErrorCode, Failure, Invalid};
use bytes::Bytes;

use super::params::RequestParams;
use crate::request::accounts::Slot;
use crate::request::changes::{Across, DriveTransaction, Driven, Forwarded, TransactionRequest};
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
    let request = request_of(reports, &[name], transaction, params)?;
    Ok((request.transaction.first_keyspace(), transact(reports, request, measurement).await?))
}

/// Runs the transaction of `call`. Also returns the IDs of its keyspaces.
pub(super) async fn run_across(
    reports: &Reports,
    call: &RunAcross,
    payload: Bytes,
    params: RequestParams,
    measurement: Option<Slot>,
) -> Result<(Vec<KeyspaceId>, Results), Failure> {
    let transaction = Arc::new(Transaction::decode_across(call, payload)?);
    let names: Vec<_> = call.keyspaces.iter().map(|(name, _)| name).collect();
    let request = request_of(reports, &names, transaction, params)?;
    let keyspaces = request.keyspaces.iter().map(|keyspace| keyspace.id).collect();
    Ok((keyspaces, transact(reports, request, measurement).await?))
}

/// Drives a transaction that a peer has forwarded.
pub(super) async fn drive(
    reports: &Reports,
    from: NodeIndex,
    drive: DriveTransaction,
    payload: Bytes,
    deadline: MonoTime,
) -> Result<Driven, Failure> {
    let (deps, view) = (&reports.parts.deps, reports.parts.deps.cluster.view());
    let (transaction, keyspaces, version) = match drive.across {
        None => {
            (Transaction::decode(&drive.call, payload)?, vec![drive.keyspace], ClusterVersion::V7)
        }
        Some(Across { keyspaces, places }) => (
            Transaction::decode_placed(drive.call.id, &keyspaces, places, payload)?,
            keyspaces,
            ClusterVersion::V8,
        ),
    };
    let version = if transaction.program.has_patch() { ClusterVersion::V8 } else { version };
    // The sender may have learned first of a keyspace or of the cluster version, so another replica may accept it.
    let names: Option<Vec<_>> =
        keyspaces.iter().map(|id| Some(&view.in_use.by_id(*id)?.name)).collect();
    let Some(names) = names.filter(|_| view.topology.cluster_version() >= version) else {
        return Err(reports.parts.not_serving("its topology differs from the sender's"));
    };
    let arrival = Arrival { at: deps.env.mono(), trace: None };
    let params = RequestParams {
        local: deps.cluster.own_dc(),
        deadline,
        arrival,
        expected: None,
        expiry_bound: ExpiryBound::Exact,
    };
    let request = request_of(reports, &names, Arc::new(transaction), params)?;
    if !request.keyspaces.iter().map(|keyspace| keyspace.id).eq(keyspaces) {
        return Err(reports.parts.not_serving("its topology differs from the sender's"));
    }
    let forwarded = Some(Forwarded { from, contended: drive.contended });
    reports.parts.key_changes.transact(TransactionRequest { forwarded, ..request }).await
}

async fn transact(
    reports: &Reports,
    request: TransactionRequest,
    measurement: Option<Slot>,
) -> Result<Results, Failure> {
    *request.measurement.lock() = measurement.map(|slot| {
        Box::new(move |failure: Option<&Failure>, now| slot.measure(failure, now)) as _
    });
    Ok(reports.parts.key_changes.transact(request).await?.results)
}

/// Checks `transaction` in the keyspaces to which its places refer.
fn request_of(
    reports: &Reports,
    names: &[&Name],
    transaction: Arc<Transaction>,
    params: RequestParams,
) -> Result<TransactionRequest, Failure> {
    let (parts, mut quotas) = (&reports.parts, Vec::new());
    let topology = &parts.deps.cluster.view().topology;
    if names.len() > 1 {
        let finalized =
            topology.require_version(ClusterVersion::V8, "a transaction across keyspaces");
        finalized.map_err(|refusal| Failure::unsupported(refusal.to_string()))?;
    }
    if transaction.program.has_patch() {
        let finalized = topology.require_version(ClusterVersion::V8, "a patch");
        finalized.map_err(|refusal| Failure::unsupported(refusal.to_string()))?;
    }
    for (place, name) in (0..).zip(names) {
        let target = Target::locate(&parts.deps.cluster, name, decision_key(transaction.id))?;
        if place == 0 {
            params.check_keyspace(&target.keyspace)?;
        }
        check(&target, &transaction, place)?;
        quotas.push((target.keyspace.clone(), reports.sizes.check_quota(&target).err()));
    }
    if transaction.program.right() != Right::Read
        && transaction.id.is_too_new(parts.deps.env.wall())
    {
        let detail = "its time is more than ten minutes ahead; correct the client's clock";
        return Err(Failure::coded(ErrorCode::RequestExpired, detail));
    }
    let keyspaces: Vec<_> = quotas.iter().map(|(keyspace, _)| keyspace.clone()).collect();
    let named: Vec<_> = keyspaces.iter().map(|keyspace| keyspace.id).collect();
    let (forwarded, measurement, waited) = Default::default();
    Ok(TransactionRequest {
        limits: Limits::across(quotas, transaction.places.clone()),
        transaction: Arc::new(Placed::new(
            transaction,
            &named,
            &commit_order(topology, &keyspaces),
        )),
        keyspaces,
        forwarded,
        deadline: params.deadline.min(params.arrival.at.after(parts.purge.get_max())),
        arrival: params.arrival,
        measurement,
        waited,
    })
}

/// Checks the operations of `transaction` in the keyspace of `target`, which has this `place`.
fn check(target: &Target, transaction: &Transaction, place: u8) -> Result<(), Failure> {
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
    let Program::Writes(writes) = &transaction.program else { return Ok(()) };
    for (write, _) in writes.iter().zip(&transaction.places).filter(|(_, own)| **own == place) {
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
