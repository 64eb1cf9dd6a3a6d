//! The finished requests of one event loop.
//!
//! Invariant: while the queue is not empty, its socket is readable. Its length is bounded by the requests that the loop has submitted.

use std::io::{Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use tokio::task::AbortHandle;

use crate::connection::Connection;
use crate::outcome::Outcome;
use crate::process::{PerProcess, lock, runtime};
use crate::request::{Plan, Request, Work};

#[pyclass(frozen, module = "atoll._native")]
pub(crate) struct Completions(Arc<Queue>);

/// A submitted request.
#[pyclass(frozen, module = "atoll._native")]
pub(crate) struct Running(PerProcess<AbortHandle>);

struct Queue {
    finished: Mutex<Vec<(u64, Outcome)>>,
    reader: UnixStream,
    writer: UnixStream,
}

#[pymethods]
impl Completions {
    #[new]
    fn new() -> PyResult<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        Ok(Self(Arc::new(Queue { finished: Mutex::default(), reader, writer })))
    }

    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    fn submit(&self, connection: &Connection, request: &Request, ticket: u64) -> PyResult<Running> {
        let (queue, work) = (self.0.clone(), connection.prepare(request));
        let task = runtime()?.spawn(async move { queue.push(ticket, work.await) });
        // A cancelled release must still happen, or the lease would be renewed for as long as Python refers to it.
        if matches!(*request.0, Plan::Data { work: Work::Release(_), .. }) {
            return Ok(Running(PerProcess::EMPTY));
        }
        Ok(Running(PerProcess::new(task.abort_handle())))
    }

    /// Takes the tickets of the finished requests, each with its result or exception.
    fn drain<'py>(&self, py: Python<'py>) -> Vec<(u64, Bound<'py, PyAny>)> {
        // Before the queue is emptied, so that no wake-up for a later entry is consumed.
        let _ = (&self.0.reader).read(&mut [0; 64]);
        let finished = std::mem::take(&mut *lock(&self.0.finished));
        let convert = |outcome: Outcome| {
            outcome.into_object(py).unwrap_or_else(|error| error.value(py).clone().into_any())
        };
        finished.into_iter().map(|(ticket, outcome)| (ticket, convert(outcome))).collect()
    }
}

#[pymethods]
impl Running {
    fn cancel(&self) {
        if let Some(task) = self.0.get() {
            task.abort();
        }
    }
}

impl Queue {
    fn push(&self, ticket: u64, outcome: Outcome) {
        let mut finished = lock(&self.finished);
        finished.push((ticket, outcome));
        let is_first = finished.len() == 1;
        drop(finished);
        if is_first {
            // A full socket is readable already.
            let _ = (&self.writer).write(&[1]);
        }
    }
}
