//! Samples of the listener reports.

use super::super::{ADMIN_LISTENER, ListenerStatus, ListenersReport};
use super::name;

pub(super) fn listeners() -> Vec<ListenerStatus> {
    vec![ListenerStatus { name: ADMIN_LISTENER.to_owned(), address: "127.0.0.1:7401".to_owned() }]
}

pub(super) fn reports() -> Vec<ListenersReport> {
    let report = |told| ListenersReport { node: name("n1"), dc: name("eu"), told };
    vec![report(Ok(listeners())), report(Err("it is not connected".to_owned()))]
}
