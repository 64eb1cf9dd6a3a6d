//! A store in one unnamed temporary file, so that even a killed process leaves nothing behind. Space is freed only at the end.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use atoll_protocol::time::WallTime;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use parking_lot::Mutex;

use super::{Listed, Store};

#[derive(Default)]
pub(crate) struct TemporaryStore(Mutex<State>);

#[derive(Default)]
struct State {
    /// Created by the first put.
    file: Option<File>,
    end: u64,
    /// The offset and length of each object.
    objects: BTreeMap<String, (u64, usize)>,
}

impl Store for TemporaryStore {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let state = &mut *self.0.lock();
            let file = state.file.take().map_or_else(tempfile::tempfile, Ok)?;
            state.file.insert(file).write_all_at(&bytes, state.end)?;
            state.objects.insert(name.to_owned(), (state.end, bytes.len()));
            state.end += bytes.len() as u64;
            Ok(())
        })
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        Box::pin(async move {
            let state = self.0.lock();
            let Some((file, (offset, length))) = state.file.as_ref().zip(state.objects.get(name))
            else {
                return Ok(None);
            };
            let mut bytes = vec![0; *length];
            file.read_exact_at(&mut bytes, *offset)?;
            Ok(Some(bytes.into()))
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.0.lock().objects.remove(name);
        Box::pin(async { Ok(()) })
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, io::Result<Listed>> {
        let state = self.0.lock();
        let within = state.objects.iter().filter(|(name, _)| name.starts_with(folder));
        let listed = within.map(|(name, (_, length))| {
            Ok(Listed { name: name.clone(), bytes: *length as u64, modified: WallTime::default() })
        });
        stream::iter(listed.collect::<Vec<_>>()).boxed()
    }
}
