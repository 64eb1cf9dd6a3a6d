//! Results and errors of the SDK as the classes of `atoll.results` and `atoll.errors`.

use std::fmt::Display;
use std::time::{SystemTime, UNIX_EPOCH};

use atoll_client::{BatchResult, Error, ErrorKind, Item, Page, Value, Versions};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyTuple, PyType};

use crate::lease::Lease;

/// The result of a request.
pub(crate) enum Outcome {
    Done,
    Key(BatchResult),
    Batch(Vec<Result<BatchResult, Error>>),
    Page(Page),
    Sum(i64),
    Lease(Lease),
    Failed(Error),
}

/// A class of `atoll.results`, imported once.
macro_rules! class {
    ($py:ident, $name:literal) => {{
        static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        CLASS.import($py, "atoll.results", $name)?
    }};
}

impl Outcome {
    /// The Python object; for a failure, an exception that is not raised yet.
    pub(crate) fn into_object(self, py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
        match self {
            Self::Key(BatchResult::Found(found) | BatchResult::Touched(found)) => {
                versions(py, &found)
            }
            Self::Key(BatchResult::Written(written)) => {
                class!(py, "Written").call1((written.context().to_base64url(), written.siblings()))
            }
            Self::Done | Self::Key(_) => Ok(py.None().into_bound(py)),
            Self::Batch(results) => {
                let outcomes =
                    results.into_iter().map(|result| result.map_or_else(Self::Failed, Self::Key));
                outcomes
                    .map(|outcome| outcome.into_object(py))
                    .collect::<PyResult<Vec<_>>>()?
                    .into_bound_py_any(py)
            }
            Self::Page(page) => {
                let item = |item: &Item| {
                    class!(py, "Item").call1((&item.key()[..], versions(py, item.versions())?))
                };
                let items = page.items().iter().map(item).collect::<PyResult<Vec<_>>>()?;
                (items, page.cursor().map(ToString::to_string)).into_bound_py_any(py)
            }
            Self::Sum(sum) => sum.into_bound_py_any(py),
            Self::Lease(lease) => lease.into_bound_py_any(py),
            Self::Failed(error) => {
                let retry_after = error.retry_after().map(|wait| wait.as_secs_f64());
                let arguments = (
                    error.to_string(),
                    error.may_have_applied(),
                    error.is_retryable(),
                    retry_after,
                );
                let exception = error_class(py, error.kind())?.call1(arguments)?;
                match error {
                    Error::ConditionFailed { current } => {
                        exception.setattr("version", current.map(|version| version.0))?
                    }
                    Error::OutOfBounds { current } => exception.setattr("value", current)?,
                    _ => {}
                }
                Ok(exception)
            }
        }
    }
}

/// An `InvalidError` for a wrong argument.
pub(crate) fn invalid(problem: impl Display) -> PyErr {
    exception(ErrorKind::Invalid, problem)
}

pub(crate) fn exception(kind: ErrorKind, message: impl Display) -> PyErr {
    Python::attach(|py| {
        let created = error_class(py, kind).and_then(|class| class.call1((message.to_string(),)));
        created.map_or_else(|error| error, PyErr::from_value)
    })
}

fn error_class(py: Python<'_>, kind: ErrorKind) -> PyResult<Bound<'_, PyAny>> {
    py.import("atoll.errors")?.getattr(match kind {
        ErrorKind::Invalid => "InvalidError",
        ErrorKind::Denied => "DeniedError",
        ErrorKind::Auth => "AuthError",
        ErrorKind::Unavailable => "UnavailableError",
        ErrorKind::Unreachable => "UnreachableError",
        ErrorKind::Unknown => "UnknownOutcomeError",
        ErrorKind::Deadline => "DeadlineError",
        ErrorKind::Overloaded => "OverloadedError",
        ErrorKind::Conflict => "ConflictError",
        ErrorKind::SessionBehind => "SessionBehindError",
        ErrorKind::Storage => "StorageError",
        ErrorKind::ConditionFailed => "ConditionFailedError",
        ErrorKind::Closed => "ClosedError",
        _ => "InternalError",
    })
}

fn versions<'py>(py: Python<'py>, found: &Versions) -> PyResult<Bound<'py, PyAny>> {
    let seconds =
        |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let value = |of: &Value| {
        class!(py, "Value").call1((
            &of.bytes()[..],
            seconds(of.written_at()),
            of.expires_at().map(seconds),
        ))
    };
    let values = found.values().iter().map(value).collect::<PyResult<Vec<_>>>()?;
    class!(py, "Versions").call1((PyTuple::new(py, values)?, found.context().to_base64url()))
}
