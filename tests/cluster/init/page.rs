//! Follows `docs/deploy/machines.md` from installed packages on. Shell functions stand in for SSH and systemd, which `tests/packages` runs.

use std::fs;
use std::process::{Command, ExitStatus, Stdio};

use super::Desk;
use crate::harness::{Process, ROOT, Seats, free_address, is_available, shell};

/// Each machine is a directory. The nodes stop when the test closes their standard input.
const MACHINES: &str = r#"
set -e
mkdir -p machines/eu-{1,2,3}/etc/certs
echo 'retry = 5' >.curlrc
exec 3<&0
scp() { cp "$1" "$2" "machines/${3%:}"; }
ssh() (
  cd "machines/$1"
  shift
  case "$*" in
    'atoll install '*) "$@" --config-dir etc --data-dir "$PWD/data" ;;
    'systemctl start atoll') atoll node --watch-stdin --config etc/atoll.toml <&3 & echo $! >pid ;;
    *) exit 1 ;;
  esac
)
"#;

/// The `sh` blocks of `page` between two headings.
fn blocks(page: &str, from: &str, to: &str) -> String {
    let text = fs::read_to_string(format!("{ROOT}/docs/{page}")).unwrap();
    let section = text.split_once(from).unwrap().1.split_once(to).unwrap().0;
    let blocks: String =
        section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    blocks.replace("\\\n", "")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_set_up_page_leads_to_a_first_write_over_tls() {
    let mut steps = blocks("deploy/machines.md", "## 2.", "## 5.");
    let commands: Vec<&str> =
        steps.lines().filter(|line| !line.starts_with("for node") && *line != "done").collect();
    let per_node = commands.iter().filter(|line| line.contains("$node")).count();
    assert!(per_node <= 3 && commands.len() - per_node <= 5, "{steps}");
    assert!(!steps.contains(['>', '&', '|']), "no edited files or chained commands: {steps}");
    if !is_available("curl --fail-with-body --version", "the set-up page") {
        return;
    }
    let _seats: Seats = Seats::all().await;
    for node in 1..=3 {
        steps = steps.replace(&format!("10.0.0.{node}"), &free_address().to_string());
    }
    assert!(!steps.contains("10.0."), "{steps}");
    steps = steps.replace("http,redis", "http=0,redis=0 --partitions 16");
    steps += "echo 'deadline = \"20s\"' >>shop/client.toml\n";
    steps += &blocks("deploy/machines.md", "## 5.", "## 6.");
    steps += &blocks("operate/certificates.md", "## Renew", "## Revoke");
    let desk: Desk = Desk::empty();
    let mut bash: Command = shell(&format!("{MACHINES}{steps}"));
    bash.current_dir(&desk.dir).env("HOME", desk.dir.path()).stdin(Stdio::piped());
    let mut script: Process = Process::spawn(&mut bash, &desk.path("page.log")).unwrap();
    let status: ExitStatus = script.ended().await.0;
    assert!(status.success(), "{}", script.output());

    assert!(desk.read("shop/apps/web/env").contains("ATOLL_HTTP=https://"));
    assert_eq!(
        desk.read("machines/eu-2/etc/certs/gateway.crt"),
        desk.read("shop/eu-2/certs/gateway.crt")
    );
    script.prints(&["certificates loaded"]).await;
    assert_eq!(desk.ok("get hello -k web -o raw").await.text(), "world");
    desk.bash("kill -KILL $(cat machines/*/pid)").await;
}
