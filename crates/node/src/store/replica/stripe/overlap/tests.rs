//! Stalls a stripe's write by occupying the only blocking thread.

use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::store::replica::tests::{Bench, Step, key};

#[test]
fn other_keys_are_minted_during_a_sync_and_the_same_key_after_it() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let (release, held) = std::sync::mpsc::sync_channel::<()>(0);
    runtime.spawn_blocking(move || held.recv());
    runtime.block_on(async {
        let bench = Bench::on(TempDir::new().unwrap());
        let (sender, mut events) = mpsc::channel(6);
        let put = |name| bench.begin_put(name, key(name), &sender);
        put("a");
        assert_eq!(events.recv().await, Some(Step::Minted("a", 1)));
        put("a");
        put("b");
        assert_eq!(events.recv().await, Some(Step::Minted("b", 1)));
        drop(release);
        let rest =
            [Step::Durable("a"), Step::Minted("a", 2), Step::Durable("b"), Step::Durable("a")];
        for expected in rest {
            assert_eq!(events.recv().await, Some(expected));
        }
    });
}
