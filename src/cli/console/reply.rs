//! Results and refusals of admin routes.

use std::sync::Arc;

use atoll_client::Name;
use atoll_gateway::console::{Call, RouteError, RouteResult};
use serde::Serialize;

use crate::cli::exit::{Error, message};

pub(super) fn json(document: &impl Serialize) -> RouteResult {
    Ok(serde_json::to_vec(document).expect("all maps in documents have text keys"))
}

/// A handler that also gets `state`.
pub(super) fn with<S, F>(
    state: &Arc<S>,
    handler: fn(Arc<S>, Call) -> F,
) -> impl Fn(Call) -> F + use<S, F> {
    let state = state.clone();
    move |call| handler(state.clone(), call)
}

pub(super) fn name(text: &str) -> Result<Name, RouteError> {
    Name::new(text).map_err(|error| RouteError::Invalid(error.to_string()))
}

/// A destructive request must repeat the name of its `object`.
pub(super) fn check_confirmation(confirm: &str, object: &Name) -> Result<(), RouteError> {
    if confirm == object.as_str() {
        return Ok(());
    }
    Err(RouteError::Invalid(format!("the request is not confirmed; set `confirm` to `{object}`")))
}

/// The error message of a command as a problem's detail.
pub(super) fn one_line(message: &str) -> String {
    Vec::from_iter(message.trim_start_matches("error: ").lines().map(str::trim)).join("; ")
}

impl From<Error> for RouteError {
    fn from(error: Error) -> Self {
        match error {
            Error::Client { error, .. } => Self::Client(error),
            other => Self::Invalid(one_line(&message(&other))),
        }
    }
}
