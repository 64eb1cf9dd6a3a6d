//! Logging, to stderr and nowhere else.
//!
//! A node always logs, through a queue (`logging`) that does not hold it up. Every other command prints through the console, and
//! logs only if `ATOLL_LOG` is set, to show what the SDK does.

use std::io::{self, IsTerminal};

use atoll_node::runtime::env::Env;
use atoll_node::runtime::logging::{self, Repeats};
use clap::ValueEnum;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::exit::Error;

/// The variable that says what to log.
pub(super) const VARIABLE: &str = "ATOLL_LOG";

/// How to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum LogFormat {
    /// One line of text per event.
    Human,
    /// One JSON object per event.
    Json,
    /// Human-readable on a terminal, JSON otherwise.
    Auto,
}

/// What is logged if nothing says it.
pub(super) const LEVEL_DEFAULT: &str = "info";

/// Changes what is logged from now on.
pub(super) struct Filter {
    replace: Box<dyn Fn(EnvFilter) + Send + Sync>,
}

impl Filter {
    /// Logs what `filter` lets through.
    ///
    /// # Errors
    /// A filter that cannot be read.
    pub(super) fn set(&self, filter: &str) -> Result<(), Error> {
        (self.replace)(parse(filter)?);
        Ok(())
    }
}

fn parse(filter: &str) -> Result<EnvFilter, Error> {
    EnvFilter::try_new(filter).map_err(|error| {
        Error::usage(format!("log filter `{filter}`: {error}"), "write for example info")
    })
}

/// Logs what `filter` lets through from now on, as a node does.
///
/// # Errors
/// A filter that cannot be read.
pub(super) fn start_node(filter: &str, format: LogFormat, env: Env) -> Result<Filter, Error> {
    let is_json = match format {
        LogFormat::Human => false,
        LogFormat::Json => true,
        LogFormat::Auto => !io::stderr().is_terminal(),
    };
    let builder = tracing_subscriber::fmt().with_writer(logging::of_process()).with_ansi(false);
    let builder = builder.log_internal_errors(false).with_env_filter(parse(filter)?);
    let repeats = Repeats::new(move || env.mono());
    // A filter is replaced in vain only without a logger, and that lives as long as the process.
    Ok(if is_json {
        let builder = builder.json().flatten_event(true).with_filter_reloading();
        let handle = builder.reload_handle();
        builder.finish().with(repeats).init();
        Filter { replace: Box::new(move |filter| drop(handle.reload(filter))) }
    } else {
        let builder = builder.with_filter_reloading();
        let handle = builder.reload_handle();
        builder.finish().with(repeats).init();
        Filter { replace: Box::new(move |filter| drop(handle.reload(filter))) }
    })
}

/// Logs if the environment asks for it.
///
/// # Errors
/// A filter that cannot be read.
pub(super) fn start_if_asked() -> Result<(), Error> {
    let filter = match std::env::var(VARIABLE) {
        Ok(filter) if !filter.is_empty() => parse(&filter)?,
        _ => return Ok(()),
    };
    let builder = tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false);
    builder.log_internal_errors(false).with_env_filter(filter).init();
    Ok(())
}
