//! CPU time of processes, from `/proc`.

use rustix::process::Pid;

use crate::Failure;

/// Microseconds of a tick: Linux shows CPU time in hundredths of a second.
const MICROS_PER_TICK: f64 = 10_000.0;

/// CPU time of some processes at one moment.
#[derive(Clone, Debug)]
pub struct CpuTime {
    micros: f64,
}

impl CpuTime {
    /// That of `pids`, all threads, since they started.
    ///
    /// # Errors
    /// A process is gone.
    pub fn of(pids: &[Pid]) -> Result<Self, Failure> {
        let mut micros = 0.0;
        for pid in pids {
            micros += of_file(&format!("/proc/{}/stat", pid.as_raw_nonzero()))?;
        }
        Ok(Self { micros })
    }

    /// Microseconds since `earlier`.
    pub fn micros_since(&self, earlier: &Self) -> f64 {
        self.micros - earlier.micros
    }
}

fn of_file(path: &str) -> Result<f64, Failure> {
    let stat = std::fs::read_to_string(path)?;
    // The name may hold anything; what follows its bracket are numbers.
    let (_, fields) = stat.rsplit_once(") ").ok_or("a malformed stat file")?;
    let ticks = |at: usize| -> Result<f64, Failure> {
        Ok(fields.split(' ').nth(at).ok_or("a short stat file")?.parse::<f64>()?)
    };
    Ok((ticks(11)? + ticks(12)?) * MICROS_PER_TICK)
}

/// The median: the upper one of an even number of values, and 0 without values.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}
