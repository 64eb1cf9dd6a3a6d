//! The options that all requests share, and the conversion of arguments.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use atoll_client::{Level, TraceContext};
use pyo3::prelude::*;

use crate::outcome::invalid;

/// A century, as on the command line.
const SECONDS_MAX: f64 = 100.0 * 365.0 * 86_400.0;

pub(crate) struct Options {
    pub(crate) level: Option<Level>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) is_sloppy: bool,
}

/// Calls each named method of an SDK builder whose argument is `Some`. The builders share no trait.
macro_rules! with {
    ($request:expr $(, $method:ident($value:expr))*) => {{
        let mut request = $request;
        $(if let Some(value) = $value {
            request = request.$method(value);
        })*
        request
    }};
}
pub(crate) use with;

/// Applies the level, the timeout and the trace of [`Options`] to an SDK builder.
macro_rules! configured {
    ($request:expr, $options:expr) => {
        $crate::options::with!(
            $request,
            level($options.level),
            deadline($options.timeout),
            trace($options.trace)
        )
    };
}
pub(crate) use configured;

pub(crate) fn parse<T: FromStr<Err: Display>>(text: Option<String>) -> PyResult<Option<T>> {
    text.map(|text| text.parse().map_err(invalid)).transpose()
}

pub(crate) fn duration(name: &str, seconds: Option<f64>) -> PyResult<Option<Duration>> {
    match seconds {
        Some(seconds) if !(1e-6..=SECONDS_MAX).contains(&seconds) => Err(invalid(format!(
            "{name} must be positive and at most a century, not {seconds} seconds"
        ))),
        _ => Ok(seconds.map(Duration::from_secs_f64)),
    }
}
