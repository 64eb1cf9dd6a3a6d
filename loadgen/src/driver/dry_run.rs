//! Answers requests without a store, to measure the generator itself (`--no-cluster`).
//!
//! Each reply yields once, so that its task is woken as if by the network.

use std::hint::black_box;
use std::sync::LazyLock;

use atoll_client::{Context, Level};
use bytes::Bytes;

use super::{Driver, Found, KeyRange, NextValue, Replaces, Reply, Stored};

/// The context in every reply, taken from a key that one node has written once.
static CONTEXT: LazyLock<Context> = LazyLock::new(|| {
    let context = Context::from_base64url("AQ48XItpsyT-VNL8oVxhBgABAPYVDMd-ct2y8QIAAAAAAACcvvv7");
    context.expect("it is a constant, and sound")
});

pub(super) struct DryRun;

impl Driver for DryRun {
    fn get<'a>(&'a self, _: &'a str, _: Level) -> Reply<'a, Found> {
        answer(Found { values: vec![Bytes::new()], context: Some(CONTEXT.clone()) })
    }

    fn put<'a>(&'a self, _: &'a str, value: Bytes, _: Replaces, _: Level) -> Reply<'a, Stored> {
        black_box(value);
        answer(stored())
    }

    fn update<'a>(
        &'a self,
        key: &'a str,
        next: NextValue,
        level: Level,
    ) -> Reply<'a, (Stored, u32)> {
        Box::pin(async move {
            self.get(key, level).await?;
            Ok((self.put(key, next(0), Replaces::Everything, level).await?, 1))
        })
    }

    fn delete<'a>(&'a self, _: &'a str, _: Option<Context>, _: Level) -> Reply<'a, Option<Stored>> {
        answer(Some(stored()))
    }

    fn transfer<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, ()> {
        answer(())
    }

    fn add<'a>(&'a self, _: &'a str, _: Level) -> Reply<'a, ()> {
        answer(())
    }

    fn scan<'a>(&'a self, _: KeyRange<'a>, _: Level) -> Reply<'a, Vec<(Bytes, Vec<Bytes>)>> {
        answer(vec![Default::default()])
    }

    fn query<'a>(&'a self, _: &'a str, _: Level) -> Reply<'a, Vec<Vec<Bytes>>> {
        answer(vec![Vec::new()])
    }

    fn patch<'a>(&'a self, _: &'a str, _: Level) -> Reply<'a, Bytes> {
        answer(Bytes::new())
    }

    fn uses_contexts(&self) -> bool {
        true
    }
}

fn stored() -> Stored {
    Stored { context: Some(CONTEXT.clone()), has_siblings: false }
}

fn answer<'a, T: Send + 'a>(value: T) -> Reply<'a, T> {
    Box::pin(async {
        tokio::task::yield_now().await;
        Ok(value)
    })
}
