//! Catches the signals that would end or suspend `lease run` while its command continues.
//!
//! Invariant: a signal that was ignored at startup gets no handler, so the command inherits it as ignored.

use std::io;
use std::ops::RangeInclusive;

use atoll_platform::process::ignored_signals;
use futures_util::StreamExt;
use rustix::process::Signal;
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook_tokio::SignalsInfo;

const FORWARDED: &[Signal] = &[
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::VTALARM,
    Signal::PROF,
    Signal::XCPU,
    Signal::XFSZ,
    Signal::ABORT,
    Signal::TRAP,
    Signal::SYS,
    Signal::TSTP,
    #[cfg(target_os = "linux")]
    Signal::IO,
    #[cfg(target_os = "linux")]
    Signal::POWER,
    #[cfg(target_os = "linux")]
    Signal::STKFLT,
];

/// The real-time signals of Linux. `rustix` cannot send them safely, so they are forwarded as SIGTERM.
const REAL_TIME: RangeInclusive<i32> = 34..=64;

/// Who sent a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sender {
    /// The terminal, which signals the whole process group of `lease run`.
    Keyboard,
    Other,
}

/// The stream of caught signals, including SIGCHLD and SIGCONT.
pub(super) struct Signals(SignalsInfo<WithOrigin>);

impl Signals {
    pub(super) fn listen() -> io::Result<Self> {
        let mut wanted: Vec<_> = FORWARDED.iter().map(|signal| signal.as_raw()).collect();
        wanted.extend(REAL_TIME.filter(|_| cfg!(target_os = "linux")));
        let ignored = ignored_signals(&wanted);
        let signals = SignalsInfo::new([Signal::CHILD, Signal::CONT].map(Signal::as_raw))?;
        for signal in wanted.into_iter().filter(|signal| !ignored.contains(signal)) {
            let added = signals.handle().add_signal(signal);
            // Some C libraries and emulators reserve real-time signals.
            if !REAL_TIME.contains(&signal) {
                added?;
            }
        }
        Ok(Self(signals))
    }

    /// Waits for the next signal. Cancel safe.
    pub(super) async fn next(&mut self) -> (Signal, Sender) {
        let origin = self.0.next().await.expect("the stream is never closed");
        let signal = Signal::from_named_raw(origin.signal).unwrap_or(Signal::TERM);
        match (signal, origin.process) {
            (Signal::INT | Signal::QUIT | Signal::TSTP, None) => (signal, Sender::Keyboard),
            _ => (signal, Sender::Other),
        }
    }

    /// Waits for a signal that ends a process by default, while there is no command to forward it to.
    pub(super) async fn next_fatal(&mut self) -> Signal {
        loop {
            match self.next().await.0 {
                Signal::CHILD | Signal::CONT => {}
                Signal::TSTP => take_default_action(Signal::TSTP),
                signal => return signal,
            }
        }
    }
}

/// Ends or suspends this process as if `signal` had no handler.
pub(super) fn take_default_action(signal: Signal) {
    _ = signal_hook::low_level::emulate_default_handler(signal.as_raw());
}
