//! Lua scripts at one node: the engine that the program installs, its threads, and the cache for `EVALSHA`.
//!
//! The cache is volatile, as in Redis: clients load a script again after `NOSCRIPT`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock, Weak};

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::redis::{NoScripts, Script, ScriptEngine};
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Reply;
use atoll_protocol::wire::Invalid;
use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::{Semaphore, SetOnce};

use crate::runtime::env::Env;

/// Scripts that run at once, each on its own thread and within the engine's memory limit.
const RUNNING_MAX: usize = 16;

/// The size of the cache: thousands of usual scripts.
const CACHE_BYTES_MAX: usize = 16 << 20;

/// The overhead of a cache entry, in addition to the script's text.
const ENTRY_BYTES: usize = 128;

/// The SHA-1 of a script.
pub type ScriptId = [u8; 20];

/// The scripts of one node.
pub struct Scripts {
    env: Env,
    engine: SetOnce<Arc<dyn ScriptEngine>>,
    threads: Arc<Semaphore>,
    cache: RwLock<Cache>,
    channels: OnceLock<Weak<dyn Channels>>,
}

/// The subscriptions that the node knows.
pub(in crate::request) trait Channels: Send + Sync {
    /// As [`ScriptEngine::subscribers`]; `None` while some nodes could not read a script's messages.
    fn subscribers(&self, keyspace: KeyspaceId, channel: &[u8]) -> Option<Result<u64, Invalid>>;
}

#[derive(Default)]
struct Cache {
    sources: BTreeMap<ScriptId, Bytes>,
    oldest_first: VecDeque<ScriptId>,
    bytes: usize,
}

/// An engine that starts no script after the deadline, which bounds a round with many non-terminating scripts.
struct Timed {
    /// The Lua engine; `None` if no script thread became free in time.
    engine: Option<Arc<dyn ScriptEngine>>,
    env: Env,
    deadline: MonoTime,
    keyspace: KeyspaceId,
    channels: Option<Arc<dyn Channels>>,
}

impl Scripts {
    pub(super) fn new(env: Env) -> Self {
        Self {
            env,
            engine: SetOnce::new(),
            threads: Arc::new(Semaphore::new(RUNNING_MAX)),
            cache: RwLock::default(),
            channels: OnceLock::new(),
        }
    }

    /// Sets the engine; scripts wait until then. Later calls are ignored.
    pub fn install(&self, engine: Arc<dyn ScriptEngine>) {
        drop(self.engine.set(engine));
    }

    pub(in crate::request) fn set_channels(&self, channels: Weak<dyn Channels>) {
        drop(self.channels.set(channels));
    }

    /// Runs `job` with the engine for `keyspace`, on a thread that may block. Scripts start only in the first half of the time until `deadline`, which
    /// leaves the rest for replication.
    pub async fn with_engine<T: Send + 'static>(
        &self,
        keyspace: KeyspaceId,
        deadline: MonoTime,
        job: impl FnOnce(&dyn ScriptEngine) -> T + Send + 'static,
    ) -> T {
        let now = self.env.mono();
        let deadline = now.after(deadline.since(now) / 2);
        let ready = async {
            (self.engine.wait().await.clone(), self.threads.clone().acquire_owned().await)
        };
        let (engine, permit) = self.env.until(deadline, ready).await.unzip();
        let channels = self.channels.get().and_then(Weak::upgrade);
        let engine = Timed { engine, env: self.env.clone(), deadline, keyspace, channels };
        self.env
            .blocking(move || {
                let _permit = permit;
                job(&engine)
            })
            .await
    }

    /// The text of a cached script.
    pub fn cached(&self, id: &ScriptId) -> Option<Bytes> {
        self.cache.read().sources.get(id).cloned()
    }

    /// Caches a script, in place of the oldest ones if there is no space. Without an `id`, empties the cache.
    pub fn update_cache(&self, id: Option<ScriptId>, source: &[u8]) {
        let cache = &mut *self.cache.write();
        let Some(id) = id else { return *cache = Cache::default() };
        if cache.sources.contains_key(&id) {
            return;
        }
        cache.bytes += ENTRY_BYTES + source.len();
        while cache.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = cache.oldest_first.pop_front()
        {
            cache.bytes -= cache.sources.remove(&oldest).map_or(0, |text| ENTRY_BYTES + text.len());
        }
        cache.sources.insert(id, Bytes::copy_from_slice(source));
        cache.oldest_first.push_back(id);
    }
}

impl Timed {
    fn engine(&self) -> Result<&dyn ScriptEngine, Reply> {
        let engine = self.engine.as_deref().filter(|_| self.env.mono() < self.deadline);
        engine.ok_or_else(Script::busy)
    }
}

impl ScriptEngine for Timed {
    fn run(
        &self,
        script: &Script,
        call: &mut dyn FnMut(&[Bytes]) -> Reply,
    ) -> Result<Reply, Reply> {
        self.engine()?.run(script, call)
    }

    fn run_with_keys(
        &self,
        script: &Script,
        keys: &[Bytes],
        call: &mut dyn FnMut(&[Bytes]) -> Reply,
    ) -> Result<Reply, Reply> {
        self.engine()?.run_with_keys(script, keys, call)
    }

    fn subscribers(&self, channel: &[u8]) -> Result<u64, Reply> {
        let count = self.channels.as_ref().and_then(|all| all.subscribers(self.keyspace, channel));
        count.map_or_else(|| NoScripts.subscribers(channel), |count| count.map_err(Reply::error))
    }

    fn compile(&self, source: &[u8]) -> Result<(), Reply> {
        self.engine()?.compile(source)
    }
}
