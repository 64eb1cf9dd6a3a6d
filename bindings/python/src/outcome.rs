//! Results and errors of the SDK as the classes of `atoll.results` and `atoll.errors`.

use std::fmt::Display;
use std::time::{SystemTime, UNIX_EPOCH};

use atoll_client::{
    BatchResult, Collection, Error, ErrorCode, ErrorKind, FeedPage, Item, KeyState, Mark,
    MirrorError, Page, PatchRejection, Value, ValueType, Versions,
};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{IntoPyDict, PyList, PySet, PyTuple, PyType};

use crate::lease::Lease;

type Convert = dyn for<'py> FnOnce(Python<'py>) -> PyResult<Bound<'py, PyAny>> + Send;

/// The result of a request.
pub(crate) enum Outcome {
    Done,
    Key(BatchResult, Form),
    Batch(Vec<Outcome>),
    Page(Page, Form),
    FeedPage(FeedPage),
    /// A built-in object, or one of a higher module.
    Deferred(Box<Convert>),
    Lease(Lease),
    Failed(Error),
}

/// What a read returns.
#[derive(Clone, Copy)]
pub(crate) enum Form {
    /// Keys without values.
    Keys,
    /// `Versions`.
    Strings,
    /// `TypedVersions`.
    Typed,
}

/// A class of `atoll.results`, imported once.
macro_rules! class {
    ($py:ident, $name:literal) => {{
        static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        CLASS.import($py, "atoll.results", $name)?
    }};
}

impl Outcome {
    pub(crate) fn of<T: for<'py> IntoPyObject<'py> + Send + 'static>(value: T) -> Self {
        Self::Deferred(Box::new(move |py| value.into_bound_py_any(py)))
    }

    /// The Python object; for a failure, an exception that is not raised yet.
    pub(crate) fn into_object(self, py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
        match self {
            Self::Key(BatchResult::Found(found) | BatchResult::Touched(found), form) => {
                versions(py, &found, form)
            }
            Self::Key(BatchResult::Written(written), _) => {
                class!(py, "Written").call1((written.context().to_base64url(), written.siblings()))
            }
            Self::Key(BatchResult::Added(added), _) => {
                class!(py, "Added").call1((added.sum(), added.is_repeat()))
            }
            Self::Key(BatchResult::Edited(edited), _) => {
                (edited.sums().to_vec(), edited.is_repeat()).into_bound_py_any(py)
            }
            Self::Key(BatchResult::Patched(patched), _) => {
                let context = patched.written().context().to_base64url();
                class!(py, "Patched").call1((&patched.value()[..], context))
            }
            Self::Done | Self::Key(..) => Ok(py.None().into_bound(py)),
            Self::Batch(outcomes) => outcomes
                .into_iter()
                .map(|outcome| outcome.into_object(py))
                .collect::<PyResult<Vec<_>>>()?
                .into_bound_py_any(py),
            Self::Page(page, form) => {
                let class = match form {
                    Form::Keys | Form::Strings => class!(py, "Item"),
                    Form::Typed => class!(py, "TypedItem"),
                };
                let item = |item: &Item| {
                    class.call1((&item.key()[..], versions(py, item.versions(), form)?))
                };
                let items = page.items().iter().map(item).collect::<PyResult<Vec<_>>>()?;
                (items, page.cursor().map(ToString::to_string)).into_bound_py_any(py)
            }
            Self::FeedPage(page) => feed_page(py, &page),
            Self::Deferred(convert) => convert(py),
            Self::Lease(lease) => lease.into_bound_py_any(py),
            Self::Failed(error) if error.is_typed_value() => {
                // The node's own advice is for clients that cannot read collections.
                let message = error.to_string();
                let cause = message.rsplit_once("; ").map_or(message.as_str(), |(cause, _)| cause);
                let class = py.import("atoll.errors")?.getattr("WrongTypeError")?;
                class.call1((format!("{cause}; use get_typed() or scan_typed()"),))
            }
            Self::Failed(error) => exception_for(py, error),
        }
    }
}

/// The exception for `error`, which is not raised yet.
fn exception_for(py: Python<'_>, error: Error) -> PyResult<Bound<'_, PyAny>> {
    let retry_after = error.retry_after().map(|wait| wait.as_secs_f64());
    let arguments =
        (error.to_string(), error.may_have_applied(), error.is_retryable(), retry_after);
    let (cause, operation) = match error {
        Error::NotCommitted { index, cause, .. } => (*cause, Some(index)),
        error => (error, None),
    };
    let exception = class_of(py, &cause)?.call1(arguments)?;
    if let Some(index) = operation {
        exception.setattr("operation", index)?;
    }
    match cause {
        Error::ConditionFailed { current } => {
            exception.setattr("version", current.map(|version| version.0))?
        }
        Error::OutOfBounds { current } => exception.setattr("value", current)?,
        _ => {}
    }
    Ok(exception)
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

pub(crate) fn mirror_error(error: MirrorError) -> PyErr {
    let raised = Python::attach(|py| match error {
        MirrorError::Request(error) => {
            Outcome::Failed(error).into_object(py).map(PyErr::from_value)
        }
        MirrorError::Stale { age, .. } => {
            let stale =
                py.import("atoll.errors")?.call_method1("StaleError", (error.to_string(),))?;
            stale.setattr("retryable", true)?;
            stale.setattr("age", age.as_secs_f64())?;
            Ok(PyErr::from_value(stale))
        }
        _ => Ok(invalid(error)),
    });
    raised.unwrap_or_else(|error| error)
}

/// The class for the code of `error`, or else for its kind.
fn class_of<'py>(py: Python<'py>, error: &Error) -> PyResult<Bound<'py, PyAny>> {
    let name = match error.code() {
        Some(ErrorCode::CursorExpired) => "CursorExpiredError",
        Some(ErrorCode::QuotaExceeded) => "QuotaExceededError",
        Some(ErrorCode::WrongType) => "WrongTypeError",
        Some(ErrorCode::RequestExpired) => "RequestExpiredError",
        Some(ErrorCode::TooManyTallies) => "TooManyTalliesError",
        Some(ErrorCode::StaleContext) => "StaleContextError",
        Some(ErrorCode::IndexNotFound) => "IndexNotFoundError",
        Some(ErrorCode::IndexBuilding) => "IndexBuildingError",
        _ => match error {
            Error::NotAnInteger | Error::PatchFailed(PatchRejection::NotANumber(_)) => {
                "WrongTypeError"
            }
            Error::PatchFailed(PatchRejection::KeyMissing) => "KeyNotFoundError",
            Error::PatchFailed(PatchRejection::PathMissing(_)) => "PatchFailedError",
            _ => return error_class(py, error.kind()),
        },
    };
    py.import("atoll.errors")?.getattr(name)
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

fn feed_page<'py>(py: Python<'py>, page: &FeedPage) -> PyResult<Bound<'py, PyAny>> {
    let state = |state: &KeyState| {
        let found = versions(py, state.versions(), Form::Typed)?;
        class!(py, "KeyState").call1((&state.key()[..], found, state.is_truncated()))
    };
    let mark = |mark: &Mark| {
        let datacenters = PyTuple::new(py, mark.datacenters().iter().map(|name| name.as_str()))?;
        class!(py, "Mark").call1((seconds(mark.time()), datacenters))
    };
    let states = page.states().iter().map(state).collect::<PyResult<Vec<_>>>()?;
    class!(py, "FeedPage").call1((
        states,
        page.cursor().to_string(),
        page.mark().map(mark).transpose()?,
    ))
}

fn seconds(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

pub(crate) fn versions<'py>(
    py: Python<'py>,
    found: &Versions,
    form: Form,
) -> PyResult<Bound<'py, PyAny>> {
    let class = match form {
        Form::Keys | Form::Strings => class!(py, "Versions"),
        Form::Typed => class!(py, "TypedVersions"),
    };
    let values = found
        .values()
        .iter()
        .map(|sibling| value(py, sibling, form))
        .collect::<PyResult<Vec<_>>>()?;
    class.call1((PyTuple::new(py, values)?, found.context().to_base64url()))
}

fn value<'py>(py: Python<'py>, value: &Value, form: Form) -> PyResult<Bound<'py, PyAny>> {
    let written_at = seconds(value.written_at());
    let expires_at = value.expires_at().map(seconds);
    let value_type = value.value_type();
    let Form::Typed = form else {
        // Only a touch returns a collection that was not asked for.
        if value_type.is_collection() {
            return class!(py, "TouchedCollection").call1((py.None(), written_at, expires_at));
        }
        return class!(py, "Value").call1((data(py, value)?, written_at, expires_at));
    };
    let (class, flags) = match value_type {
        ValueType::String(flags) => (class!(py, "StringValue"), flags),
        ValueType::Hash => (class!(py, "MapValue"), 0),
        ValueType::Set => (class!(py, "SetValue"), 0),
        ValueType::List => (class!(py, "ListValue"), 0),
        ValueType::SortedSet => (class!(py, "SortedSetValue"), 0),
    };
    class.call1((value_type.name(), data(py, value)?, flags, written_at, expires_at))
}

/// The bytes of a string, or a collection as a dict, set or list.
fn data<'py>(py: Python<'py>, value: &Value) -> PyResult<Bound<'py, PyAny>> {
    Ok(match value.collection() {
        None if !value.value_type().is_collection() => value.bytes()[..].into_bound_py_any(py)?,
        Some(Collection::Hash(fields)) => fields
            .iter()
            .map(|(field, value)| (&field[..], &value[..]))
            .into_py_dict(py)?
            .into_any(),
        Some(Collection::Set(members)) => {
            PySet::new(py, members.iter().map(|member| &member[..]))?.into_any()
        }
        Some(Collection::List(items)) => {
            PyList::new(py, items.iter().map(|item| &item[..]))?.into_any()
        }
        Some(Collection::SortedSet(members)) => {
            members.iter().map(|(member, score)| (&member[..], *score)).into_py_dict(py)?.into_any()
        }
        _ => return Err(exception(ErrorKind::Internal, "the node sent a malformed collection")),
    })
}
