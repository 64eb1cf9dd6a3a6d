//! The loads, which are the same for both stores. A value carries the time at which its put began.
//!
//! `loadgen` cannot send them: it writes no such time, and has no client for etcd.

use std::fmt;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use atoll_prng::Prng;
use bytes::Bytes;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use rig::Failure;

/// The key of the put that follows a load. A consumer that has received it has caught up.
const LAST_KEY: u64 = 10_000;

/// Puts in flight. Each writer has its own keys, so no put conflicts with another.
const WRITERS: u64 = 64;

const VALUE_BYTES: usize = 1_024;

/// The longest time that a consumer may need after the load.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A store with a change feed.
pub(crate) trait Store {
    type Writer: Writer;

    fn writer(&self) -> Self::Writer;

    /// A consumer of all later writes.
    async fn follow(&self) -> Result<impl Consumer, Failure>;
}

pub(crate) trait Writer: Send + 'static {
    /// Puts a [`stamped`] value at the key `number`.
    fn put(&mut self, number: u64) -> impl Future<Output = Result<(), Failure>> + Send;
}

pub(crate) trait Consumer {
    /// The next values, and whether no earlier write is still to come.
    async fn next(&mut self) -> Result<(Vec<Bytes>, bool), Failure>;
}

pub(crate) struct Bench<'a, S: Store> {
    store: &'a S,
    duration: Duration,
    writers: Vec<S::Writer>,
}

/// A load with a consumer.
pub(crate) struct Followed {
    pub(crate) rate: f64,
    p50_ms: f64,
    pub(crate) p99_ms: f64,
    /// Values delivered per put. A feed skips overwritten ones.
    delivered: f64,
}

pub(crate) struct Round {
    /// The highest put rate without a consumer.
    pub(crate) rate: f64,
    pub(crate) full: Followed,
    pub(crate) half: Followed,
}

impl<'a, S: Store> Bench<'a, S> {
    /// Writes every key once.
    pub(crate) async fn prepare(store: &'a S, duration: Duration) -> Result<Self, Failure> {
        let filling = (0..WRITERS).map(async |first| {
            let mut writer = store.writer();
            for number in (first..LAST_KEY).step_by(WRITERS as usize) {
                writer.put(number).await?;
            }
            Ok::<_, Failure>(writer)
        });
        Ok(Self { store, duration, writers: try_join_all(filling).await? })
    }

    pub(crate) async fn round(&mut self) -> Result<Round, Failure> {
        let (_, rate) = self.write(None).await?;
        Ok(Round {
            rate,
            full: self.followed(None).await?,
            half: self.followed(Some(rate / 2.0)).await?,
        })
    }

    /// Writes at `rate`, or as fast as possible, and waits until a consumer has caught up.
    pub(crate) async fn followed(&mut self, rate: Option<f64>) -> Result<Followed, Failure> {
        let store = self.store;
        let consuming = tokio::time::timeout(
            self.duration + CATCH_UP_MAX,
            consume(store.follow().await?, micros()),
        );
        let writing = async {
            let written = self.write(rate).await?;
            self.writers[0].put(LAST_KEY).await?;
            Ok::<_, Failure>(written)
        };
        let ((puts, rate), delays) = tokio::try_join!(writing, async {
            consuming.await.map_err(|_| "the consumer did not catch up")?
        })?;
        let millis = |quantile: f64| delays.value_at_quantile(quantile) as f64 / 1_000.0;
        Ok(Followed {
            rate,
            p50_ms: millis(0.5),
            p99_ms: millis(0.99),
            delivered: delays.len() as f64 / puts as f64,
        })
    }

    /// A closed loop, limited to `rate` if there is one. Returns the number of puts and their rate.
    async fn write(&mut self, rate: Option<f64>) -> Result<(u64, f64), Failure> {
        let (began, duration) = (Instant::now(), self.duration);
        let spacing = rate.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(1.0 / rate));
        let mut tasks = Vec::new();
        for (index, mut writer) in (0..).zip(self.writers.drain(..)) {
            tasks.push(tokio::spawn(async move {
                let mut prng = Prng::process_stream(0, index, 0);
                let mut puts = 0;
                while began.elapsed() < duration {
                    if !spacing.is_zero() {
                        let due = began + spacing * u32::try_from(puts * WRITERS + index)?;
                        tokio::time::sleep_until(due.into()).await;
                    }
                    writer.put(prng.below(LAST_KEY / WRITERS) * WRITERS + index).await?;
                    puts += 1;
                }
                Ok::<_, Failure>((writer, puts))
            }));
        }
        let mut total = 0;
        for task in tasks {
            let (writer, puts) = task.await??;
            self.writers.push(writer);
            total += puts;
        }
        Ok((total, total as f64 / began.elapsed().as_secs_f64()))
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.0} puts/s alone", self.rate)?;
        for (load, Followed { rate, p50_ms, p99_ms, delivered }) in
            [("full", &self.full), ("half", &self.half)]
        {
            write!(
                f,
                "\n      {load} load with a consumer: {rate:.0} puts/s, {delivered:.2} delivered, p50 {p50_ms:.2} ms, p99 {p99_ms:.2} ms"
            )?;
        }
        Ok(())
    }
}

/// A value that starts with the current time and the number of its key.
pub(crate) fn stamped(number: u64) -> Vec<u8> {
    let mut value = rig::value(number, 0, VALUE_BYTES);
    value[..8].copy_from_slice(&micros().to_le_bytes());
    value[8..16].copy_from_slice(&number.to_le_bytes());
    value
}

/// The delays of the puts that began at or after `since`, in microseconds. Repeats do not count.
async fn consume(mut consumer: impl Consumer, since: u64) -> Result<Histogram<u64>, Failure> {
    let mut delays = Histogram::new(3)?;
    let mut unseen_from = vec![since; LAST_KEY as usize + 1];
    loop {
        let (values, is_complete) = consumer.next().await?;
        let now = micros();
        for value in values {
            let began = u64::from_le_bytes(value[..8].try_into()?);
            let number = usize::try_from(u64::from_le_bytes(value[8..16].try_into()?))?;
            if began >= unseen_from[number] {
                unseen_from[number] = began + 1;
                delays.record(now - began)?;
            }
        }
        if is_complete && unseen_from.last() != Some(&since) {
            return Ok(delays);
        }
    }
}

fn micros() -> u64 {
    ORIGIN.elapsed().as_micros() as u64
}
