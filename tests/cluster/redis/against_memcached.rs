//! The same commands go to Atoll and to memcached, and the replies must agree.
//!
//! Not compared: CAS numbers (each server gets its own back), the last digits of a TTL, and the texts of errors.

use std::process::Command;

use tokio::net::UnixStream;

use super::connection::{Connection, packet};
use super::grammar::{Grammar, assert_none, rounds};
use super::{Gateways, OPEN, single, single_with_data_types};
use crate::harness::{Cluster, Process, is_available, until};

const NOOP: u8 = 0x0a;

/// A CAS number that no item has.
const UNUSED_CAS: u64 = 987_654_321_987;

/// One server, and the last CAS number that it has sent.
struct Side {
    connection: Connection,
    cas: u64,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn random_commands_have_the_replies_of_memcached() {
    // The meta protocol differs between releases.
    if !is_available("memcached --version | grep -Fw 1.6.18", "a test against memcached 1.6.18") {
        return;
    }
    compare(single(OPEN).await, &["text", "meta", "binary"], rounds()).await;
    compare(single_with_data_types().await, &["counters"], rounds() / 5).await;
}

/// Compares `count` random sequences of each of `rules`.
async fn compare((cluster, gateways): (Cluster, Gateways), rules: &[&str], count: u64) {
    let (socket, mut command) = (cluster.path("memcached.sock"), Command::new("memcached"));
    // The user is ignored unless root starts it.
    command.args(["--user=root", "--threads=1", "-s"]).arg(&socket);
    // Without background threads its replies are repeatable. With them, it has lost the TTL of an `ma`.
    command.args(["-o", "no_lru_maintainer,no_lru_crawler"]);
    let _real = Process::spawn(&mut command, &cluster.log("memcached")).unwrap();
    let (mut grammar, mut differences) = (Grammar::load("memcached.txt"), Vec::new());
    gateways.database(0).await;
    for &rule in rules {
        let real = until("memcached listens", async || {
            UnixStream::connect(&socket).await.map_err(|error| error.to_string())
        });
        let connections = [Connection::to(&gateways.memcached).await, Connection::over(real.await)];
        let [mut ours, mut theirs] =
            connections.map(|connection| Side { connection, cas: UNUSED_CAS });
        for _ in 0..count {
            (ours.cas, theirs.cas) = (UNUSED_CAS, UNUSED_CAS);
            let (commands, mut first) = (grammar.commands(rule), None);
            for command in &commands {
                let (ours, theirs) = match rule {
                    "binary" => (ours.binary(command).await, theirs.binary(command).await),
                    _ => (ours.text(command).await, theirs.text(command).await),
                };
                if ours != theirs {
                    first.get_or_insert(format!(
                        "{command}\n  Atoll     {ours}\n  memcached {theirs}\n  within {}",
                        commands.join(" ; ")
                    ));
                }
            }
            differences.extend(first);
        }
    }
    assert_none(&differences);
}

impl Side {
    async fn text(&mut self, command: &str) -> String {
        let reply = self.connection.cache(&command.replace("CAS", &self.cas.to_string())).await;
        reply.split(" / ").map(|line| self.normalize(line)).collect::<Vec<_>>().join(" / ")
    }

    fn normalize(&mut self, line: &str) -> String {
        let mut words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        match words[0].as_str() {
            "CLIENT_ERROR" => words.truncate(1),
            "VALUE" if words.len() == 5 => words[4].insert(0, 'c'),
            _ => {}
        }
        for word in words.iter_mut().skip(1) {
            match word.split_at_checked(1).map(|(flag, number)| (flag, number.parse::<u64>())) {
                Some(("c", Ok(cas @ 1..))) => (self.cas, *word) = (cas, "cCAS".to_owned()),
                Some(("t", Ok(ttl))) => *word = format!("t{}0000", (ttl + 5_000) / 10_000),
                _ => {}
            }
        }
        words.join(" ")
    }

    /// `command` is `OPCODE,KEY,EXTRAS,VALUE,CAS`, with the opcode and extras in hexadecimal.
    async fn binary(&mut self, command: &str) -> String {
        let field = |index| command.split(',').nth(index).unwrap_or_default();
        let byte = |hex| u8::from_str_radix(hex, 16).unwrap();
        let extras: Vec<_> =
            (0..field(2).len()).step_by(2).map(|at| byte(&field(2)[at..at + 2])).collect();
        let cas = if field(4).is_empty() { 0 } else { self.cas };
        let request = packet(byte(field(0)), field(1), &extras, field(3), cas);
        self.connection.send([request, packet(NOOP, "", &[], "", 0)].concat()).await;
        let mut shown = String::new();
        loop {
            let response = self.connection.packet().await;
            let (header, cas) = response.header.split_last_chunk().unwrap();
            match (header[1], response.status(), u64::from_be_bytes(*cas)) {
                (NOOP, ..) => return shown,
                (_, 0, cas) => {
                    self.cas = if cas == 0 { self.cas } else { cas };
                    shown += &format!(
                        "{header:x?} {} has CAS: {}",
                        response.body.escape_ascii(),
                        cas != 0
                    );
                }
                (opcode, status, _) => shown += &format!("{opcode:02x} fails with {status:#x}"),
            }
        }
    }
}
