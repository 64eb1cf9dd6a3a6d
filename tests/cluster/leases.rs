//! Leases under cancellation, and `atoll lease run` with process trees, signals and terminals.

use std::io::{PipeWriter, Write};
use std::time::Duration;

use atoll_launcher::is_running;
use futures_util::FutureExt;
use rustix::process::{Pid, Signal, kill_process};

use crate::grants::run;
use crate::harness::{Cluster, PATIENCE, Process, is_available, shell, until};
use crate::serial::serial;

/// Starts every script. `idle` returns when the test removes the script, at the latest with its directory.
const PRELUDE: &str = "idle() { while [ -e job.sh ]; do sleep 0.05 & wait $!; done; }\n";

const LEASE_RUN: &str = "atoll lease run -k s job";

/// The tools of util-linux and GNU coreutils.
const HAS_TOOLS: &str = "script --version && setsid --version && env --default-signal true";

/// A command line that runs the script `job.sh` under a lease.
struct Holder {
    process: Process,
    keyboard: PipeWriter,
    cluster: Cluster,
}

impl Holder {
    /// Returns `None` if a tool is missing.
    async fn start(line: &str, script: &str) -> Option<Self> {
        if !is_available(HAS_TOOLS, "a test of `lease run`") {
            return None;
        }
        let cluster = Cluster::single().await;
        serial(&cluster).await;
        cluster.write("job.sh", format!("{PRELUDE}{script}"));
        let (stdin, keyboard) = std::io::pipe().unwrap();
        let mut command = shell(&format!("exec setsid env --default-signal {line}"));
        command.current_dir(cluster.path("")).stdin(stdin);
        command.env("ATOLL_PROFILE", cluster.path("client.toml")).env("SHELL", "/bin/sh");
        let process = Process::spawn(&mut command, &cluster.path("holder.log")).unwrap();
        Some(Self { process, keyboard, cluster })
    }

    async fn in_terminal(ttl: &str, script: &str) -> Option<Self> {
        Self::start(
            &format!("script -qefc 'exec {LEASE_RUN} --ttl {ttl} -- sh job.sh' /dev/null"),
            script,
        )
        .await
    }

    /// Waits for the line `pid N`.
    async fn printed_pid(&self) -> u32 {
        self.process.prints(&["pid "]).await.split_whitespace().last().unwrap().parse().unwrap()
    }

    /// Lets the script end, checks that the lease is released, and returns the output.
    async fn finish(mut self, code: i32) -> String {
        std::fs::remove_file(self.cluster.path("job.sh")).unwrap();
        let (status, output) = self.process.ended().await;
        assert_eq!(status.code(), Some(code), "{output}");
        run(&self.cluster.cli(), "get -k s job").await.expect_code(3);
        output
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_lease_is_held_until_the_last_descendant_ends() {
    // `cat` is a child of `lease run` too, but ends only after it.
    let line = format!("{LEASE_RUN} -- sh job.sh > >(cat)");
    let script = "(trap 'echo cleaning' TERM; echo ready; idle) & wait";
    let Some(holder) = Holder::start(&line, script).await else { return };
    holder.process.prints(&["ready"]).await;
    holder.process.signal(Signal::TERM);
    holder.process.prints(&["cleaning"]).await;
    holder.process.prints(&["the command has exited"]).await;
    run(&holder.cluster.cli(), "lease run -k s job --wait 0s -- true").await.expect_code(9);
    holder.finish(143).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn signals_are_forwarded_unless_they_were_ignored() {
    let script = r#"for s in HUP QUIT USR1 ALRM INT; do trap "echo got $s" $s; done; echo ready; idle; exit 0"#;
    let Some(holder) = Holder::start(&format!("nohup {LEASE_RUN} -- sh job.sh"), script).await
    else {
        return;
    };
    holder.process.prints(&["ready"]).await;
    holder.process.signal(Signal::HUP);
    for (signal, name) in [
        (Signal::QUIT, "QUIT"),
        (Signal::USR1, "USR1"),
        (Signal::ALARM, "ALRM"),
        (Signal::INT, "INT"),
    ] {
        holder.process.signal(signal);
        holder.process.prints(&["got", name]).await;
    }
    assert!(!holder.finish(0).await.contains("got HUP"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_command_reads_the_terminal_and_gets_one_interrupt() {
    let script = r#"for s in INT TERM; do trap "echo got $s" $s; done; read word; echo "$word $PPID"; idle; exit 0"#;
    let Some(mut holder) = Holder::in_terminal("10m", script).await else { return };
    holder.keyboard.write_all(b"pid\n").unwrap();
    let supervisor = Pid::from_raw(holder.printed_pid().await.cast_signed()).unwrap();
    holder.keyboard.write_all(b"\x03").unwrap();
    holder.process.prints(&["got INT"]).await;
    // A duplicate would be forwarded before this signal.
    kill_process(supervisor, Signal::TERM).unwrap();
    holder.process.prints(&["got TERM"]).await;
    assert_eq!(holder.finish(0).await.matches("got INT").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_lost_lease_kills_descendants_in_other_sessions() {
    let script = r#"if [ "$1" ]; then trap '' TERM; echo pid $$; idle; else setsid sh job.sh child & wait; fi"#;
    let Some(mut holder) = Holder::in_terminal("5s", script).await else { return };
    let descendant = holder.printed_pid().await;
    holder.cluster.kill(0);
    assert_eq!(holder.process.ended().await.0.code(), Some(9));
    assert!(!is_running(descendant));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_command_of_a_killed_or_stopped_holder_ends_before_the_next_begins() {
    let script = r#"if [ "$1" ]; then trap 'echo cleaning' TERM; echo pid $$; idle; else setsid sh job.sh child & wait; fi"#;
    for signal in [Signal::KILL, Signal::STOP] {
        let line = format!("{LEASE_RUN} --ttl 10s -- sh job.sh");
        let Some(mut holder) = Holder::start(&line, script).await else { return };
        let descendant = holder.printed_pid().await;
        holder.process.signal(signal);
        let next = holder.cluster.client().await.keyspace("s");
        let lease = next.lease("job", Duration::from_secs(10)).wait(PATIENCE).await.unwrap();
        assert!(!is_running(descendant), "{signal:?}");
        lease.release().await.unwrap();
        if signal == Signal::STOP {
            holder.process.signal(Signal::CONT);
        }
        let (status, output) = holder.process.ended().await;
        assert_eq!(status.code(), (signal == Signal::STOP).then_some(9), "{output}");
        assert!(output.contains("cleaning"), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_command_of_a_killed_supervisor_ends_before_the_lease_is_released() {
    let line = format!("{LEASE_RUN} --ttl 10m -- sh job.sh");
    let script = "trap '' TERM; echo pid $$; kill -KILL $PPID; idle";
    let Some(mut holder) = Holder::start(&line, script).await else { return };
    let command = holder.printed_pid().await;
    assert_eq!(holder.process.ended().await.0.code(), Some(137));
    assert!(!is_running(command));
    run(&holder.cluster.cli(), "get -k s job").await.expect_code(3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_runs_while_the_holder_is_suspended() {
    let script = r#"if [ "$1" ]; then trap '' TSTP; echo pid $$; idle; else sh job.sh child; fi"#;
    let Some(holder) = Holder::start(&format!("{LEASE_RUN} --ttl 10m -- sh job.sh"), script).await
    else {
        return;
    };
    let descendant = holder.printed_pid().await;
    holder.process.signal(Signal::TSTP);
    for id in [holder.process.pid(), descendant] {
        until("the process is stopped", async || {
            let table = atoll_platform::process::list().unwrap();
            let row = table.iter().find(|row| row.id == id.cast_signed()).unwrap();
            if row.state == 'T' { Ok(()) } else { Err(format!("{row:?}")) }
        })
        .await;
    }
    holder.process.signal(Signal::CONT);
    holder.finish(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_acquisition_is_undone_before_the_client_closes() {
    let cluster = Cluster::single().await;
    serial(&cluster).await;
    let observer = cluster.client().await.keyspace("s");
    let client = cluster.client().await;
    let ttl = Duration::from_secs(600);
    let mut acquire = client.keyspace("s").lease("job", ttl).into_future();
    // Starts the acquisition, and never reads its result.
    let is_pending = (&mut acquire).now_or_never().is_none();
    until("the write is applied", async || {
        let is_written = observer.get("job").await.unwrap().bytes().is_some();
        if is_written || !is_pending { Ok(()) } else { Err("no value".to_owned()) }
    })
    .await;
    drop(acquire);
    client.close().await;
    drop(observer.lease("job", ttl).wait(PATIENCE).await.unwrap());
}
