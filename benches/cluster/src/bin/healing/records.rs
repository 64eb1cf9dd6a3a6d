//! The records that a load reads and writes, and what the cluster must hold of them.
//!
//! Each put of a key has the next version, and the value follows from key and version. So every value that is read can be checked.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use atoll_client::{Client, Context, Error, Keyspace, Level, Versions};
use rig::{Failure, KEY_PREFIX, key, value};

/// Requests in flight in a closed loop.
const IN_FLIGHT: usize = 64;

/// Attempts of a put that fills the cluster. It writes as fast as it can, and may be told to wait.
const FILL_ATTEMPTS: usize = 10;

/// What is read and written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) value_bytes: usize,
    pub(crate) keys: u64,
    pub(crate) gets_percent: u64,
    pub(crate) level: Level,
}

/// Why a request does not count as answered.
#[derive(Debug)]
pub(crate) enum Failed {
    /// A put may or may not have been applied.
    Unknown(String),
    /// Anything else, a wrong answer too.
    Other(String),
}

/// The records of one run. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Records {
    shape: Shape,
    keyspace: Keyspace,
    requests: Arc<AtomicU64>,
    written: Arc<Mutex<BTreeMap<u64, Written>>>,
}

/// The puts of one key. Versions count from 1.
#[derive(Clone, Default)]
struct Written {
    sent: u32,
    acknowledged: u32,
    /// That of the last acknowledgement: the next put supersedes it.
    context: Option<Context>,
}

impl Records {
    pub(crate) fn new(client: &Client, shape: Shape) -> Self {
        let keyspace = client.keyspace("default");
        Self { shape, keyspace, requests: Arc::default(), written: Arc::default() }
    }

    /// The same records, read and written by another client.
    pub(crate) fn through(&self, client: &Client) -> Self {
        Self { keyspace: client.keyspace("default"), ..self.clone() }
    }

    /// Bytes of all keys and values, once.
    pub(crate) fn bytes(&self) -> u64 {
        self.shape.keys * (key(0).len() + self.shape.value_bytes) as u64
    }

    /// All keys of acknowledged puts.
    pub(crate) fn keys(&self) -> Vec<String> {
        let written = self.written();
        let acknowledged = written.iter().filter(|(_, puts)| puts.acknowledged > 0);
        acknowledged.map(|(number, _)| key(*number)).collect()
    }

    /// Gets or puts the next key of a permutation of all keys.
    pub(crate) async fn next_request(&self) -> Result<(), Failed> {
        let Shape { keys, gets_percent, .. } = self.shape;
        let request = self.requests.fetch_add(1, Ordering::Relaxed);
        let number = request.wrapping_mul(7_919) % keys;
        // Each pass over the keys writes other ones.
        let is_get = (request + request / keys) * 37 % 100 < gets_percent;
        if is_get { self.get(number).await } else { self.put(number).await }
    }

    /// Writes every key once.
    pub(crate) async fn fill(&self) -> Result<(), Failure> {
        let writer = |first: u64| {
            let records = self.clone();
            tokio::spawn(async move {
                for number in (first..records.shape.keys).step_by(IN_FLIGHT) {
                    records.put_with_retries(number).await?;
                }
                Ok::<_, Failed>(())
            })
        };
        for writer in (0..IN_FLIGHT as u64).map(writer).collect::<Vec<_>>() {
            writer.await?.map_err(|failed| failed.to_string())?;
        }
        Ok(())
    }

    /// Requests per second that a closed loop gets answered within `duration`.
    pub(crate) async fn closed_loop_rate(&self, duration: Duration) -> Result<u64, Failure> {
        let began = Instant::now();
        let caller = |_| {
            let records = self.clone();
            tokio::spawn(async move {
                let mut answered = 0;
                while began.elapsed() < duration {
                    answered += u64::from(records.next_request().await.is_ok());
                }
                answered
            })
        };
        let mut answered = 0;
        for caller in (0..IN_FLIGHT).map(caller).collect::<Vec<_>>() {
            answered += caller.await?;
        }
        Ok(answered / duration.as_secs().max(1))
    }

    /// Gets one key in a hundred, and returns how many these are.
    ///
    /// # Errors
    /// A get fails, or does not find what was written.
    pub(crate) async fn check_sample(&self) -> Result<usize, Failure> {
        let sample = (0..self.shape.keys).step_by(100);
        for number in sample.clone() {
            let found = self.keyspace.get(key(number)).level(self.shape.level).await?;
            self.check(number, 1, &found)?;
        }
        Ok(sample.count())
    }

    /// Reads everything from all replicas, and returns how many keys there are.
    ///
    /// # Errors
    /// An acknowledged put is lost, or a value was never written.
    pub(crate) async fn check_all(&self) -> Result<usize, Failure> {
        let mut expected = self.written().clone();
        let mut items = self.keyspace.scan().level(Level::All).fast().items();
        let mut found = 0;
        while let Some(item) = items.next().await? {
            let name = str::from_utf8(item.key())?;
            let number = name.trim_start_matches(KEY_PREFIX).parse()?;
            let written = expected.remove(&number).ok_or(format!("{name} was never written"))?;
            self.check(number, written.acknowledged, item.versions())?;
            found += 1;
        }
        match expected.iter().find(|(_, written)| written.acknowledged > 0) {
            Some((number, _)) => Err(format!("{} is lost", key(*number)).into()),
            None => Ok(found),
        }
    }

    /// Checks that each value of `found` is whole, and that one of them has version `least` or a later one.
    fn check(&self, number: u64, least: u32, found: &Versions) -> Result<(), String> {
        let sent = self.written().get(&number).map_or(0, |written| written.sent);
        let mut newest = 0;
        for held in found.values() {
            let is_held = |version: &u32| *held.bytes() == self.value(number, *version);
            let version = (1..=sent).rev().find(is_held);
            let version = version.ok_or_else(|| format!("{} has a wrong value", key(number)))?;
            newest = newest.max(version);
        }
        if newest < least {
            return Err(format!("{} has version {newest}, not {least}", key(number)));
        }
        Ok(())
    }

    async fn put_with_retries(&self, number: u64) -> Result<(), Failed> {
        for _ in 1..FILL_ATTEMPTS {
            if self.put(number).await.is_ok() {
                return Ok(());
            }
            rig::pause(Duration::from_millis(500)).await;
        }
        self.put(number).await
    }

    async fn put(&self, number: u64) -> Result<(), Failed> {
        let Written { sent, context, .. } = {
            let mut all = self.written();
            let written = all.entry(number).or_default();
            written.sent += 1;
            written.clone()
        };
        let put = self.keyspace.put(key(number), self.value(number, sent)).level(self.shape.level);
        let answer = match &context {
            Some(context) => put.after(context).await?,
            None => put.await?,
        };
        let mut all = self.written();
        let written = all.entry(number).or_default();
        written.acknowledged = written.acknowledged.max(sent);
        written.context = Some(answer.context().clone());
        Ok(())
    }

    async fn get(&self, number: u64) -> Result<(), Failed> {
        let least = self.written().get(&number).map_or(0, |written| written.acknowledged);
        let found = self.keyspace.get(key(number)).level(self.shape.level).await?;
        self.check(number, least, &found).map_err(Failed::Other)
    }

    fn value(&self, number: u64, version: u32) -> Vec<u8> {
        value(number, version, self.shape.value_bytes)
    }

    fn written(&self) -> MutexGuard<'_, BTreeMap<u64, Written>> {
        self.written.lock().expect("no holder panics")
    }
}

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        if error.may_have_applied() { Self::Unknown(text) } else { Self::Other(text) }
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unknown(text) | Self::Other(text)) = self;
        out.write_str(text)
    }
}
