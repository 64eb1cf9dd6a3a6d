//! Administrative commands that a node validates and applies atomically.

use atoll_protocol::change::Change;
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::topology::{PasswordEdit, PasswordReport, Topology};
use atoll_protocol::wire::{ChangeReport, DatabaseReport, Reply, Request};

use super::Client;
use crate::dispatch::Job;
use crate::error::{Error, Operation};
use crate::password::Password;
use crate::runtime;

impl Client {
    /// Applies `change` atomically and returns a report and the resulting topology.
    ///
    /// Safe to retry. A removal continues in the background, and is complete when a repeated call
    /// reports no [departing](ChangeReport::departing) node.
    ///
    /// Requires an admin certificate. For keyspace settings, an admin grant on the keyspace is
    /// sufficient.
    ///
    /// # Errors
    /// Returns [`Error::Rejected`] with the reason if the change is rejected.
    pub async fn change(&self, change: Change) -> Result<(ChangeReport, Topology), Error> {
        self.send_change(change, None).await
    }

    /// Applies `change` only if the topology is still at `epoch`, for which it was planned.
    ///
    /// The check and the change are atomic. To poll a removal afterwards, use [`change`](Self::change).
    ///
    /// # Errors
    /// [`Error::Rejected`] with [`StalePlan`](crate::admin::RejectionReason::StalePlan) at any other epoch, and the errors of
    /// [`change`](Self::change).
    pub async fn change_at(
        &self,
        epoch: Epoch,
        change: Change,
    ) -> Result<(ChangeReport, Topology), Error> {
        self.send_change(change, Some(epoch)).await
    }

    async fn send_change(
        &self,
        change: Change,
        expected: Option<Epoch>,
    ) -> Result<(ChangeReport, Topology), Error> {
        let mut job = Job::control(Request::Change(change), Operation::Write, &self.profile);
        job.extensions.expected_epoch = expected;
        let (answer, last) = self.dispatcher.run_for_topology(job).await?;
        match &answer.reply {
            Reply::Changed(Ok(report)) => Ok((report.clone(), last.topology_in(&answer).await?)),
            Reply::Changed(Err(rejection)) => Err(Error::Rejected(rejection.clone())),
            _ => Err(answer.unexpected()),
        }
    }

    /// Registers a gateway password for the client `name`. Only the password's hash is sent.
    ///
    /// Safe to retry with the same password. Use [`change`](Self::change) to revoke it. Requires an
    /// admin certificate.
    ///
    /// # Errors
    /// See [`change`](Self::change).
    pub async fn create_password(&self, name: Name, password: &Password) -> Result<(), Error> {
        let edit = PasswordEdit::Create { name, hash: password.hash(), created: runtime::wall() };
        self.change(Change::Password(edit)).await.map(drop)
    }

    /// Lists the gateway passwords, without their secrets. Requires an admin certificate.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn passwords(&self) -> Result<Vec<PasswordReport>, Error> {
        let job = Job::control(Request::Passwords, Operation::Read, &self.profile);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Passwords(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Lists the Redis databases that this client can access. Use [`change`](Self::change) to
    /// create and remove them.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    pub async fn databases(&self) -> Result<Vec<DatabaseReport>, Error> {
        let job = Job::control(Request::Databases, Operation::Read, &self.profile);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Databases(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }
}
