//! Workers: child processes of the same executable that run jobs sequentially.
//!
//! A job and its outcome are one line of JSON each. If the process exits, or exceeds the time limit and is killed, that is the
//! job's verdict and the next job gets a new process.
//!
//! The limit is CPU time, so that a verdict does not depend on the load of the machine. Without `/proc` it is wall-clock time.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Job, RunFailure, Verdict};

/// The bytes kept from the end of a worker's standard error: enough for a panic with its backtrace.
const SAID_BYTES_MAX: usize = 8 * 1_024;

/// A deadlocked job uses no CPU time, and ends after this multiple of its limit in wall-clock time: 30 minutes by default.
const DEADLOCK_FACTOR: u32 = 15;

/// How often the CPU time of a running job is read.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Executes jobs in worker processes.
pub trait Worker {
    /// Executes `job`.
    fn execute(&mut self, job: &Job) -> Verdict;

    /// The number of the process that carried out the last job; no two processes share one.
    fn process(&self) -> u64;

    /// Ends the current worker process, so that the next job starts a new one.
    fn renew(&mut self);
}

/// How a worker process is started.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub arguments: Vec<OsString>,
    /// The CPU time limit of one job.
    pub limit: Duration,
}

/// A worker process, started when it is needed.
#[derive(Debug)]
pub struct Process {
    launch: Launch,
    live: Option<Live>,
    number: u64,
}

/// A running worker process.
#[derive(Debug)]
struct Live {
    child: Child,
    jobs: Option<ChildStdin>,
    answers: Receiver<String>,
    said: Option<JoinHandle<String>>,
}

/// Why a job has no reply.
enum NoReply {
    /// It exceeded this limit.
    Exceeded(Duration),
    /// The process closed its output.
    Closed,
}

impl Process {
    /// Creates a worker that starts its processes with `launch`.
    pub fn new(launch: Launch) -> Self {
        Self { launch, live: None, number: 0 }
    }

    fn start(&mut self) -> io::Result<Live> {
        static NUMBERS: AtomicU64 = AtomicU64::new(1);
        let mut command = Command::new(&self.launch.program);
        command.args(&self.launch.arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        self.number = NUMBERS.fetch_add(1, Ordering::Relaxed);
        // A capacity of one is enough, because each job has exactly one reply.
        let (sender, answers) = sync_channel(1);
        if let Some(stdout) = child.stdout.take() {
            std::thread::spawn(move || forward(stdout, &sender));
        }
        let said = child.stderr.take().map(|stderr| std::thread::spawn(move || tail(stderr)));
        Ok(Live { jobs: child.stdin.take(), child, answers, said })
    }

    /// Sends the job and waits for the reply. After an `Err` the process is unusable.
    fn ask(live: &mut Live, job: &Job, limit: Duration) -> Result<Verdict, NoReply> {
        let line = serde_json::to_string(job).unwrap_or_default() + "\n";
        let Some(jobs) = live.jobs.as_mut() else {
            return Err(NoReply::Closed);
        };
        // Ignore write errors: if the process has died, reading the reply fails too.
        let _ = jobs.write_all(line.as_bytes()).and_then(|()| jobs.flush());
        let answer = live.reply(limit)?;
        Ok(serde_json::from_str(&answer).map_err(|error| {
            let how = format!("its answer is no outcome ({error}): {answer}");
            RunFailure::Died { how, said: String::new() }
        }))
    }
}

impl Worker for Process {
    fn execute(&mut self, job: &Job) -> Verdict {
        let mut live = match self.live.take().map_or_else(|| self.start(), Ok) {
            Ok(live) => live,
            Err(error) => {
                let how = format!("{}: {error}", self.launch.program.display());
                return Err(RunFailure::Died { how, said: String::new() });
            }
        };
        match Self::ask(&mut live, job, self.launch.limit) {
            Ok(verdict) => {
                self.live = Some(live);
                verdict
            }
            Err(NoReply::Exceeded(limit)) => {
                let (_, said) = live.end();
                Err(RunFailure::Hung { limit, said })
            }
            Err(NoReply::Closed) => {
                // The process has closed its output and is about to exit. Wait for it, to get its own exit status.
                drop(live.jobs.take());
                let how = live.child.wait().map_or_else(|e| e.to_string(), |s| s.to_string());
                let (_, said) = live.end();
                Err(RunFailure::Died { how, said })
            }
        }
    }

    fn process(&self) -> u64 {
        self.number
    }

    fn renew(&mut self) {
        if let Some(mut live) = self.live.take() {
            live.end();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.renew();
    }
}

impl Live {
    /// Waits for the reply to the job that was just sent.
    fn reply(&self, limit: Duration) -> Result<String, NoReply> {
        let before = cpu_time(self.child.id());
        let wall_limit = limit.saturating_mul(DEADLOCK_FACTOR);
        let interval = POLL_INTERVAL.min(limit);
        let mut waited = Duration::ZERO;
        while waited < wall_limit {
            match self.answers.recv_timeout(interval) {
                Ok(answer) => return Ok(answer),
                Err(RecvTimeoutError::Disconnected) => return Err(NoReply::Closed),
                Err(RecvTimeoutError::Timeout) => waited += interval,
            }
            let used = before.and_then(|before| cpu_time(self.child.id())?.checked_sub(before));
            if used.unwrap_or(waited) >= limit {
                return Err(NoReply::Exceeded(limit));
            }
        }
        Err(NoReply::Exceeded(wall_limit))
    }

    /// Kills the process, and returns its exit status and the tail of its standard error.
    fn end(&mut self) -> (String, String) {
        drop(self.jobs.take());
        // Ignore the error if the process has already exited.
        let _ = self.child.kill();
        let how = self.child.wait().map_or_else(|error| error.to_string(), |s| s.to_string());
        let said = self.said.take().and_then(|said| said.join().ok()).unwrap_or_default();
        (how, said)
    }
}

/// The user and system time of all threads of a process.
fn cpu_time(process: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // These are fields 14 and 15. Field 2 is a name in parentheses, which may contain spaces.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks = times.map(|field| field.parse::<u64>().ok()).sum::<Option<u64>>()?;
    Some(Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second()))
}

/// Forwards lines until the process closes its output.
fn forward(stdout: ChildStdout, answers: &SyncSender<String>) {
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        if answers.send(line).is_err() {
            return;
        }
    }
}

/// Reads standard error until it closes, and returns its tail.
fn tail(mut stderr: ChildStderr) -> String {
    let mut kept: VecDeque<u8> = VecDeque::new();
    let mut chunk = [0; 1_024];
    while let Ok(count @ 1..) = stderr.read(&mut chunk) {
        kept.extend(chunk.iter().take(count));
        let excess = kept.len().saturating_sub(SAID_BYTES_MAX);
        kept.drain(..excess);
    }
    String::from_utf8_lossy(kept.make_contiguous()).into_owned()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Launch, Process, Worker};
    use crate::batch::{Job, Outcome, RunFailure};
    use crate::plan::Tier;

    const JOB: Job = Job::Seed { seed: 3, tier: Tier::Messages };

    fn shell(script: &str) -> Process {
        let arguments = vec!["-c".into(), script.into()];
        let limit = Duration::from_millis(600);
        Process::new(Launch { program: "/bin/sh".into(), arguments, limit })
    }

    #[test]
    fn a_process_answers_job_after_job() {
        let outcome = Outcome { trace_hash: 17, ..Outcome::default() };
        let answer = serde_json::to_string(&outcome).unwrap();
        let mut worker = shell(&format!("while read job; do echo '{answer}'; done"));
        assert_eq!(worker.execute(&JOB), Ok(outcome.clone()));
        let process = worker.process();
        assert_eq!(worker.execute(&JOB), Ok(outcome.clone()));
        assert_eq!(worker.process(), process);
        worker.renew();
        assert_eq!(worker.execute(&JOB), Ok(outcome));
        assert_ne!(worker.process(), process);
    }

    #[test]
    fn a_crash_is_reported_with_its_stderr_and_a_new_process_follows() {
        let mut worker = shell("read job; echo 'no way' >&2; exit 101");
        let verdict = worker.execute(&JOB);
        let Err(RunFailure::Died { how, said }) = verdict else { panic!("{verdict:?}") };
        assert!(how.contains("101") && said.contains("no way"), "{how}: {said}");
        let process = worker.process();
        assert!(matches!(worker.execute(&JOB), Err(RunFailure::Died { .. })));
        assert_ne!(worker.process(), process);
    }

    #[test]
    fn a_run_without_end_is_ended() {
        let mut worker = shell("read job; exec sleep 60");
        worker.launch.limit = Duration::from_millis(40);
        assert!(matches!(worker.execute(&JOB), Err(RunFailure::Hung { .. })));
    }

    #[test]
    fn a_busy_run_ends_at_the_cpu_limit() {
        let mut worker = shell("read job; while :; do :; done");
        let hung = RunFailure::Hung { limit: worker.launch.limit, said: String::new() };
        assert_eq!(worker.execute(&JOB), Err(hung));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn waiting_does_not_count_towards_the_limit() {
        let answer = serde_json::to_string(&Outcome::default()).unwrap();
        let mut worker = shell(&format!("read job; sleep 1; echo '{answer}'"));
        assert_eq!(worker.execute(&JOB), Ok(Outcome::default()));
    }

    #[test]
    fn what_is_no_outcome_is_no_success() {
        let mut worker = shell("read job; echo hello; read job");
        assert!(matches!(worker.execute(&JOB), Err(RunFailure::Died { .. })));
    }
}
