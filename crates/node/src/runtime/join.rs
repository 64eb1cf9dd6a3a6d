//! Waits for many futures with one compiled copy of `futures_util`'s `join_all`, instead of one for each type of future.
//!
//! Each future and each output is boxed, so gets and puts do not use this.

use std::any::Any;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future;

use super::env::BoxFuture;

type AnyOutput = Box<dyn Any + Send>;

/// The future of [`join_all`].
#[must_use = "futures do nothing unless they are awaited"]
pub(crate) struct JoinAll<'a, T> {
    all: future::JoinAll<BoxFuture<'a, AnyOutput>>,
    output: PhantomData<fn() -> T>,
}

/// Runs `futures` concurrently, and returns their outputs in the same order. The iterator is consumed at once.
pub(crate) fn join_all<'a, F>(futures: impl IntoIterator<Item = F>) -> JoinAll<'a, F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'a,
{
    JoinAll { all: join_boxed(&mut futures.into_iter().map(boxed)), output: PhantomData }
}

fn boxed<'a>(future: impl Future<Output: Send + 'static> + Send + 'a) -> BoxFuture<'a, AnyOutput> {
    Box::pin(async { Box::new(future.await) as AnyOutput })
}

fn join_boxed<'a>(
    futures: &mut dyn Iterator<Item = BoxFuture<'a, AnyOutput>>,
) -> future::JoinAll<BoxFuture<'a, AnyOutput>> {
    future::join_all(futures)
}

impl<T: 'static> Future for JoinAll<'_, T> {
    type Output = Vec<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Vec<T>> {
        let all = ready!(Pin::new(&mut self.all).poll(context));
        let mut outputs = Vec::with_capacity(all.len());
        for output in all {
            outputs.push(*output.downcast().expect("`join_all` boxed an output of this type"));
        }
        Poll::Ready(outputs)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::join_all;

    #[test]
    fn outputs_keep_the_order_of_the_futures() {
        // `futures_util` changes its method above 30 futures.
        for count in [0, 1, 3, 100] {
            let (senders, receivers): (Vec<_>, Vec<_>) =
                (0..count).map(|_| oneshot::channel()).unzip();
            let mut all = join_all(receivers);
            for (number, sender) in senders.into_iter().enumerate().rev() {
                assert!((&mut all).now_or_never().is_none());
                sender.send(number).unwrap();
            }
            assert_eq!(all.now_or_never(), Some((0..count).map(Ok).collect()));
        }
    }
}
