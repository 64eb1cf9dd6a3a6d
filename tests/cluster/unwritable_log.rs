//! A node whose log cannot be written: it serves, and it ends when it is asked to.

use std::fs::OpenOptions;
use std::process::Stdio;

use atoll_launcher::until;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use crate::harness::{Cluster, is_available};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_log_that_cannot_be_written_holds_up_nothing() {
    let mut cluster = Cluster::single().await;
    assert!(cluster.stop(0).await.success());
    let full = || OpenOptions::new().write(true).open("/dev/full").unwrap();
    let has_full = is_available("test -w /dev/full", "the test of a log on a full disk");
    for log in ["stalled", "closed"].into_iter().chain(has_full.then_some("full")) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_atoll"));
        command.args(["node", "--log", "trace", "--config"]).arg(cluster.config("eu-0"));
        command.env_remove("RUST_LOG").stdin(Stdio::null()).kill_on_drop(true);
        command.stderr(if log == "full" { Stdio::from(full()) } else { Stdio::piped() });
        let mut node = command.spawn().unwrap();
        let pipe = node.stderr.take().filter(|_| log == "stalled");
        let value = "v".repeat(5_000);
        for key in 0..20 {
            until(&format!("a node with a {log} log takes puts"), async || {
                let put = cluster.cli().run(&["put", &format!("{log}-{key}"), &value]).await;
                if put.code == Some(0) { Ok(()) } else { Err(put.to_string()) }
            })
            .await;
        }
        let pid = Pid::from_raw(node.id().unwrap().try_into().unwrap()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        let ended = until("it ends", async || node.try_wait().unwrap().ok_or_else(String::new));
        assert!(ended.await.success(), "{log}");
        drop(pipe);
    }
}
