//! Validates native edits, and turns `add` into an edit in a merged keyspace.

use atoll_protocol::quorum::Level;
use atoll_protocol::redis::Operation;
use atoll_protocol::serial::{Action, Addition, Change, Outcome, Precondition, Version};
use atoll_protocol::types::{EditAction, Edited, KeyEdit};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Acknowledged, ErrorCode, Failure, Invalid, SerialReply};

use super::PutRouter;
use crate::request::changes::{Decided, EditCall, Preparation};
use crate::request::coordinator::{Answer, Target};
use crate::request::service::params::RequestParams;

impl PutRouter {
    /// Checks a client's edit, and begins it.
    pub(in crate::request::service) fn edit(
        &self,
        target: Target,
        edit: KeyEdit,
        level: Level,
        params: RequestParams,
        session: Option<Preparation>,
        answer: Answer<(Edited, Acknowledged)>,
    ) {
        if let Err(failure) = self.check_edit(&target, &edit) {
            return answer(Err(failure));
        }
        let RequestParams { deadline, arrival, .. } = params;
        let deadline = deadline.min(arrival.at.after(self.parts.purge.get_max()));
        let call = EditCall { target, edit, level, deadline, arrival };
        self.parts.key_changes.edit(call, session, answer);
    }

    /// Runs a serial request in a merged keyspace, where only a plain addition is possible.
    pub(super) fn add(
        &self,
        target: Target,
        change: Change,
        level: Level,
        params: RequestParams,
        session: Option<Preparation>,
        answer: Answer<Decided>,
    ) {
        let Change {
            condition: Precondition::Always,
            action: Action::Add(Addition { amount, min: i64::MIN, max: i64::MAX, ttl }),
        } = change
        else {
            let detail = format!(
                "conditions, bounds and leases need a serial keyspace, because each region writes to `{}` independently; create \
                 one with `atoll keyspace create NAME --kind serial`",
                target.keyspace.name
            );
            return answer(Err(Invalid::Keyspace { detail }.into()));
        };
        let mut edit = KeyEdit::new(EditAction::Add(amount));
        edit.ttl = ttl;
        let token = target.stored.binding();
        let answer = Box::new(move |result| answer(sum_of(result, token)));
        self.edit(target, edit, level, params, session, answer);
    }

    fn check_edit(&self, target: &Target, edit: &KeyEdit) -> Result<(), Failure> {
        edit.check(target.kind)?;
        match self.sizes.check_quota(target) {
            Err(failure) if Operation::from(edit.clone()).may_grow() => Err(failure),
            _ => Ok(()),
        }
    }
}

/// Converts the result of an edit to that of a serial addition.
fn sum_of(result: Result<(Edited, Acknowledged), Failure>, token: u64) -> Result<Decided, Failure> {
    let reply: SerialReply = match result {
        Ok((edited, acknowledged)) => {
            let sum: Option<i64> =
                edited.sums.first().and_then(|text| std::str::from_utf8(text).ok()?.parse().ok());
            let missing =
                || Failure::Internal { detail: "the addition returned no sum".to_owned() };
            let outcome = Outcome::Sum(Version(edited.version), sum.ok_or_else(missing)?);
            SerialReply { outcome, acknowledged }
        }
        Err(failure)
            if matches!(failure.code(), Some(ErrorCode::WrongType | ErrorCode::NotANumber)) =>
        {
            let context = Context::new(token).encode();
            let acknowledged = Acknowledged { context, siblings: 0, acked: 0, held: 0 };
            SerialReply { outcome: Outcome::NotAnInteger, acknowledged }
        }
        Err(failure) => return Err(failure),
    };
    Ok(Decided { reply, record: None, replies: Vec::new() })
}
