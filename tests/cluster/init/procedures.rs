//! Runs the procedures of the manual: the `sh` blocks of each section, in a new shell, with loopback addresses.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use super::Desk;
use crate::harness::{Process, ROOT, Seats, free_address, shell};

/// Debug builds on a busy machine need more than the default deadline.
const PATIENT_PROFILE: &str = r#"
atoll() {
  [ ! -f "$ATOLL_PROFILE" ] || grep -q ^deadline "$ATOLL_PROFILE" || echo 'deadline = "20s"' >>"$ATOLL_PROFILE"
  command atoll "$@"
}
"#;

struct Operator {
    /// Finished shells. Dropping one closes its standard input, which stops the nodes that it started.
    shells: Vec<Process>,
    addresses: BTreeMap<String, SocketAddr>,
    desk: Desk,
    _seats: Seats,
}

impl Operator {
    async fn new() -> Self {
        let seats: Seats = Seats::all().await;
        let hosts = (0..3).flat_map(|dc| (1..10).map(move |node| format!("10.{dc}.0.{node}")));
        let addresses = hosts.map(|host| (host, free_address())).collect();
        Self { shells: Vec::new(), addresses, desk: Desk::empty(), _seats: seats }
    }

    /// Runs a script that must succeed.
    async fn run(&mut self, script: &str) {
        let mut script = script.replace("http,redis", "http=0,redis=0 --partitions 16");
        for (host, address) in &self.addresses {
            script = script
                .replace(&format!("{host}:7400"), &address.to_string())
                .replace(&format!("={host}"), &format!("={address}"))
                .replace(host, "127.0.0.1");
        }
        assert!(!script.contains("10."), "an address is not on loopback: {script}");
        let mut bash: Command =
            shell(&format!("{}{PATIENT_PROFILE}{script}", include_str!("machines.sh")));
        bash.current_dir(&self.desk.dir).env("HOME", self.desk.dir.path()).stdin(Stdio::piped());
        bash.env("ATOLL_PROFILE", self.desk.path("shop/client.toml"));
        bash.env("ATOLL_BACKUP_REPOSITORY", "backups").env("ATOLL_BACKUP_KEY_FILE", "backup.key");
        let mut process: Process = Process::spawn(&mut bash, &self.desk.path("log")).unwrap();
        let (status, output) = process.ended().await;
        eprintln!("{script}\n{output}");
        assert!(status.success(), "{script}");
        self.shells.push(process);
    }

    async fn follow(&mut self, page: &str, headings: &[&str]) {
        for heading in headings {
            self.run(&commands(page, heading)).await;
        }
    }

    async fn expect_value(&self, key: &str, value: &str) {
        assert_eq!(self.desk.ok(&format!("get {key} -k web -o raw")).await.text(), value);
    }

    async fn manage_access(&mut self) {
        let page = "operate/applications";
        self.follow(page, &["Add an application", "Retire an application", "Add an operator"])
            .await;
        let old = self.desk.ok("password list web -o json").await.json();
        self.run(&format!("OLD_ID={}\n{}", old[0]["id"], commands(page, "Rotate a password")))
            .await;
        self.follow("operate/rate-limits", &["Limit a client's request rate"]).await;
        let before = self.desk.read("shop/apps/web/env");
        self.follow("recover/credentials", &["Replace a password"]).await;
        assert_ne!(self.desk.read("shop/apps/web/env"), before);
    }

    async fn undo_mistakes(&mut self) {
        self.run("atoll set user/1 Ada -k web; atoll backup keygen backup.key").await;
        let backup = self.desk.ok("backup create backups --key-file backup.key -o json").await;
        let id = backup.json()["backup"]["id"].to_string();
        for (mistake, heading) in [
            ("delete --prefix user/ -k web --yes", "Undo a mistaken delete"),
            ("set user/1 wrong -k web", "Undo overwritten values"),
            ("keyspace drop web --confirm web", "Undo a dropped keyspace"),
        ] {
            self.desk.ok(mistake).await;
            self.run(&format!("ID={id}\n{}", commands("recover/data", heading))).await;
            self.expect_value("user/1", "Ada").await;
        }
    }
}

/// The `sh` blocks between `heading` and the next heading.
fn commands(page: &str, heading: &str) -> String {
    let text = fs::read_to_string(format!("{ROOT}/docs/{page}.md")).unwrap();
    let rest = text.split_once(&format!("## {heading}\n")).expect(heading).1;
    let section = rest.split("\n##").next().unwrap();
    let blocks: String =
        section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    assert!(!blocks.is_empty(), "{page}: {heading}");
    blocks
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_procedures_for_one_datacenter_keep_the_data() {
    let mut operator: Operator = Operator::new().await;
    operator
        .follow("deploy/machines", &["2. Create the cluster's files", "3. Start the nodes"])
        .await;
    operator.manage_access().await;
    operator.undo_mistakes().await;

    let nodes = "operate/nodes";
    operator.follow(nodes, &["Restart a node", "Add a node", "Replace a node"]).await;
    operator.run("sed -i.old s/10.0.0.5:7400/10.0.0.7:7400/ machines/eu-5/etc/atoll.toml").await;
    operator.follow(nodes, &["Change an address", "Remove a node", "Plan several changes"]).await;
    operator.desk.ok("keyspace create logs").await;
    operator.follow("recover/disk", &["Recover from a full disk", "Replace a disk"]).await;

    operator.run("mv shop lost").await;
    operator.follow("recover/credentials", &["Recover the cluster folder"]).await;
    operator.follow("operate/certificates", &["Rotate the CA"]).await;
    operator.desk.healthy().await;
    operator.expect_value("user/1", "Ada").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_procedures_for_several_datacenters_keep_the_data() {
    let mut operator: Operator = Operator::new().await;
    let setup = ["Create the cluster", "Connect an application", "Keep data in one datacenter"];
    operator.follow("deploy/regions", &setup).await;
    operator.desk.ok("keyspace drop eu-only --confirm eu-only").await;
    operator.desk.ok("keyspace erase eu-only --confirm eu-only").await;
    let changes = ["Evacuate a datacenter", "Add a datacenter", "Remove a datacenter"];
    operator.follow("operate/datacenters", &changes).await;

    operator.run("ssh eu-2 crash").await;
    operator.follow("recover/machine", &["Replace a dead machine"]).await;
    operator.run("ssh eu-1 crash; ssh eu-6 crash; ssh eu-3 crash").await;
    operator.run(&commands("recover/region", "Replace lost voters").replace("eu-2", "eu-6")).await;
    operator.follow("recover/region", &["Remove the datacenter"]).await;
    operator.run("ssh us-3 crash").await;
    operator
        .run(&commands("recover/machine", "Continue without a spare").replace("eu-3", "us-3"))
        .await;
    operator.expect_value("hello", "world").await;
}
