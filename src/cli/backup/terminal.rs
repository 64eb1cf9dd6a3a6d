//! The host of a backup command: real clocks, and progress on stderr as a bar, as lines, or as JSON Lines.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_backup::{Event, Host};
use atoll_node::runtime::env::{Env, RealEnv};
use atoll_protocol::time::{MonoTime, WallTime};
use futures_util::future::BoxFuture;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;

use crate::cli::output::{ReportFormat, escape, size};

const BAR: &str = "{bar:40} {percent:>3}%  {msg}, {eta} left";

/// Seconds between progress lines when there is no bar.
const LINE_SECONDS: u64 = 5;

pub(super) struct Terminal {
    env: Env,
    format: ReportFormat,
    bar: ProgressBar,
    bytes: AtomicU64,
    /// The number of the interval in which the last line was printed.
    interval: AtomicU64,
}

impl Terminal {
    pub(super) fn new(format: ReportFormat) -> Self {
        let style =
            ProgressStyle::with_template(BAR).unwrap_or_else(|_| ProgressStyle::default_bar());
        let target = if format == ReportFormat::Json {
            ProgressDrawTarget::hidden()
        } else {
            ProgressDrawTarget::stderr()
        };
        let bar =
            ProgressBar::with_draw_target(None, target).with_style(style.progress_chars("#>-"));
        Self {
            env: RealEnv::create(),
            format,
            bar,
            bytes: AtomicU64::new(0),
            interval: AtomicU64::new(0),
        }
    }

    /// Runs `work`, and then removes the bar.
    pub(super) async fn show<T>(&self, work: impl Future<Output = T>) -> T {
        let result = work.await;
        self.bar.finish_and_clear();
        result
    }

    pub(super) fn warn(&self, warnings: &[String]) {
        for warning in warnings {
            self.print(&format!("warning: {warning}"), &json!({"warning": warning}));
        }
    }

    fn advance(&self, units: u64, bytes: u64) {
        self.bar.inc(units);
        let (bytes, seconds) =
            (self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes, self.bar.elapsed().as_secs());
        let transferred = || format!("{} at {}/s", size(bytes), size(bytes / seconds.max(1)));
        if !self.bar.is_hidden() {
            self.bar.set_message(transferred());
        } else if self.interval.swap(seconds / LINE_SECONDS, Ordering::Relaxed)
            < seconds / LINE_SECONDS
        {
            let percent = self.bar.position() * 100 / self.bar.length().unwrap_or(0).max(1);
            self.print(
                &format!("{percent}%, {}", transferred()),
                &json!({"percent": percent, "bytes": bytes, "seconds": seconds}),
            );
        }
    }

    fn print(&self, text: &str, json: &serde_json::Value) {
        let line = if self.format == ReportFormat::Json { json.to_string() } else { escape(text) };
        // A closed stderr must not end a backup.
        let _ = self.bar.suspend(|| writeln!(std::io::stderr(), "{line}"));
    }
}

impl Host for Terminal {
    fn compress(
        &self,
        job: atoll_backup::Compression,
    ) -> BoxFuture<'_, Result<bytes::Bytes, atoll_backup::Error>> {
        Box::pin(self.env.blocking(job))
    }

    fn wall(&self) -> WallTime {
        self.env.wall()
    }

    fn mono(&self) -> MonoTime {
        self.env.mono()
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        self.env.sleep(span)
    }

    fn random(&self) -> u64 {
        self.env.random_u64()
    }

    fn report(&self, event: Event<'_>) {
        match event {
            Event::Begin(units) => {
                self.bytes.store(0, Ordering::Relaxed);
                self.bar.set_length(units);
                self.bar.reset();
            }
            Event::Advance { units, bytes } => self.advance(units, bytes),
            Event::Notice(notice) => self.print(notice, &json!({"notice": notice})),
        }
    }
}
