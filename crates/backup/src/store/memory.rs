//! A store in memory, for tests and the simulator.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use atoll_protocol::time::WallTime;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use parking_lot::Mutex;

use super::{Listed, Store};
use crate::host::Host;

/// Runs before and after each call, and may delay or fail it.
type Fault = Arc<dyn Fn() -> BoxFuture<'static, io::Result<()>> + Send + Sync>;

/// A store in memory. Clones share the objects.
#[derive(Clone)]
pub struct MemoryStore {
    host: Arc<dyn Host>,
    objects: Arc<Mutex<BTreeMap<String, (Bytes, WallTime)>>>,
    fault: Fault,
}

impl MemoryStore {
    /// An empty store that never fails.
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self { host, objects: Arc::default(), fault: Arc::new(|| Box::pin(async { Ok(()) })) }
    }

    /// The same objects, with `fault` run before and after each call. So a call that fails may have taken effect.
    #[must_use]
    pub fn with_fault(
        &self,
        fault: impl Fn() -> BoxFuture<'static, io::Result<()>> + Send + Sync + 'static,
    ) -> Self {
        Self { fault: Arc::new(fault), ..self.clone() }
    }

    async fn call<T>(&self, call: impl FnOnce() -> T) -> io::Result<T> {
        (self.fault)().await?;
        let result = call();
        (self.fault)().await.map(|()| result)
    }

    fn listed(&self, folder: &str) -> Vec<io::Result<Listed>> {
        let objects = self.objects.lock();
        let within = objects.iter().filter(|(name, _)| name.starts_with(folder));
        within
            .map(|(name, (bytes, modified))| {
                Ok(Listed { name: name.clone(), bytes: bytes.len() as u64, modified: *modified })
            })
            .collect()
    }
}

impl Store for MemoryStore {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(
            self.call(|| {
                drop(self.objects.lock().insert(name.to_owned(), (bytes, self.host.wall())))
            }),
        )
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        Box::pin(self.call(|| self.objects.lock().get(name).map(|(bytes, _)| bytes.clone())))
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.call(|| drop(self.objects.lock().remove(name))))
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, io::Result<Listed>> {
        let listed = stream::once(self.call(|| self.listed(folder)));
        listed
            .flat_map(|listed| stream::iter(listed.unwrap_or_else(|error| vec![Err(error)])))
            .boxed()
    }
}
