//! Operator commands that a node checks as a whole and carries out as one decision.

use atoll_protocol::change::Change;
use atoll_protocol::ids::Name;
use atoll_protocol::topology::{PasswordEdit, PasswordReport, Topology};
use atoll_protocol::wire::{ChangeReport, DatabaseReport, Reply, Request};

use super::Client;
use crate::dispatch::Job;
use crate::error::{Error, Operation};
use crate::password::Password;
use crate::runtime;

impl Client {
    /// Makes `change` completely or not at all; returns what it has done, and the topology afterwards. It is safe to repeat. A removal
    /// continues after this returns, and is complete when a repeated call reports no [departing](ChangeReport::departing) node.
    ///
    /// Needs an admin certificate, or for the settings of a keyspace a grant to administer it.
    ///
    /// # Errors
    /// [`Error::Rejected`] with the reason; [`Error::is_not_understood`] if the node runs release `4bece52` or an older one.
    pub async fn change(&self, change: Change) -> Result<(ChangeReport, Topology), Error> {
        let job = Job::control(Request::Change(change), Operation::Write, &self.profile);
        let answer = self.dispatcher.run(&job).await?;
        match &answer.reply {
            Reply::Changed(Ok(report)) => {
                let topology = Topology::from_document(&answer.payload)
                    .map_err(|error| answer.malformed(&error.to_string()))?;
                Ok((report.clone(), topology))
            }
            Reply::Changed(Err(rejection)) => Err(Error::Rejected(rejection.clone())),
            _ => Err(answer.unexpected()),
        }
    }

    /// Lets gateways accept `password` for the client `name`. Only its hash is sent. It is safe to retry with the same password.
    /// To revoke it, use [`change`](Self::change). Needs an admin certificate.
    ///
    /// # Errors
    /// As [`change`](Self::change).
    pub async fn create_password(&self, name: Name, password: &Password) -> Result<(), Error> {
        let edit = PasswordEdit::Create { name, hash: password.hash(), created: runtime::wall() };
        self.change(Change::Password(edit)).await.map(drop)
    }

    /// Lists the gateway passwords, without their secrets. Needs an admin certificate.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn passwords(&self) -> Result<Vec<PasswordReport>, Error> {
        let job = Job::control(Request::Passwords, Operation::Read, &self.profile);
        let answer = self.dispatcher.run(&job).await?;
        match answer.reply {
            Reply::Passwords(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }

    /// Lists the Redis databases that this client has a right to. [`change`](Self::change) creates and removes them.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn databases(&self) -> Result<Vec<DatabaseReport>, Error> {
        let answer = match self
            .dispatcher
            .run(&Job::control(Request::Databases, Operation::Read, &self.profile))
            .await
        {
            // A cluster with an older node has none.
            Err(error) if error.is_not_understood() => return Ok(Vec::new()),
            answer => answer?,
        };
        match answer.reply {
            Reply::Databases(reports) => Ok(reports),
            _ => Err(answer.unexpected()),
        }
    }
}
