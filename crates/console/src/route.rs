//! Builds routes from typed handlers, and validates common input.
//!
//! Invariant: the OpenAPI schema of a reply is derived from its handler's return type.

use std::sync::Arc;

use atoll_client::{Name, on_blocking_thread};
use atoll_gateway::console::{Call, Route, RouteError, RouteResult};
use futures_util::FutureExt;
use schemars::JsonSchema;
use serde::Serialize;

/// The result of a handler.
pub(super) type Reply<T> = Result<T, RouteError>;

/// A route for any login.
pub(super) fn get<
    T: Serialize + JsonSchema + Send + 'static,
    F: Future<Output = Reply<T>> + Send + 'static,
>(
    path: &'static str,
    name: &'static str,
    summary: &'static str,
    handler: impl Fn(Call) -> F + Send + Sync + 'static,
) -> Route {
    Route::get(path, name, summary, move |call| handler(call).then(encode)).with_reply::<T>()
}

/// A route for admins.
pub(super) fn post<
    T: Serialize + JsonSchema + Send + 'static,
    F: Future<Output = Reply<T>> + Send + 'static,
>(
    path: &'static str,
    name: &'static str,
    summary: &'static str,
    handler: impl Fn(Call) -> F + Send + Sync + 'static,
) -> Route {
    Route::post(path, name, summary, move |call| handler(call).then(encode)).with_reply::<T>()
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

/// The documents of a large cluster have many megabytes.
async fn encode<T: Serialize + Send + 'static>(reply: Reply<T>) -> RouteResult {
    let document = reply?;
    let json = on_blocking_thread(move || serde_json::to_vec(&document)).await;
    Ok(json.expect("all maps in documents have text keys"))
}
