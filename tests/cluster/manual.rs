//! Runs the README and the tutorials as they are written, in order, in one shell.
//!
//! A `console` block has commands after `$ `. Each must exit with 0, or with the number after `exit code` in its comment. A `python`
//! block is a program. Commands that build or install are skipped.

use std::fs;
use std::time::Duration;

use crate::harness::{Cli, HAS_PYTHON_PACKAGE, ROOT, Seats, is_available, shell};

const PAGES: [&str; 19] = [
    "README.md",
    "docs/start/quick-start.md",
    "docs/develop/keyspaces.md",
    "docs/operate/applications.md",
    "docs/develop/scans.md",
    "docs/develop/batches.md",
    "docs/clients/http.md",
    "docs/develop/data-modelling.md",
    "docs/develop/indexes.md",
    "docs/clients/python.md",
    "docs/develop/serial.md",
    "docs/develop/local-reads.md",
    "docs/develop/transactions.md",
    "docs/develop/data-types.md",
    "docs/develop/feeds.md",
    "docs/develop/consistency.md",
    "docs/develop/loading.md",
    "docs/operate/backups.md",
    "docs/operate/residency.md",
];

const INSTALLERS: [&str; 7] =
    ["cargo ", "pip ", "python3 -m venv ", ". ", "sudo ", "docker ", "tar "];

/// `background` stands for the second terminal. It also makes clients patient enough for a debug build on a busy machine.
const PRELUDE: &str = r#"
trap 'kill $dev; wait' EXIT
echo 'retry = 5' >.curlrc
background() {
  kill -0 "$dev" 2>/dev/null && return
  "$@" >dev.log 2>&1 &
  dev=$!
  until grep -qs '^ready' dev.log; do kill -0 $dev || { cat dev.log; return 1; }; sleep 0.1; done
  profile=$(cat .atoll/client.toml)
  printf 'deadline = "10s"\n%s\n' "$profile" >.atoll/client.toml
}
expect() { code=$?; [ $code = "$1" ] || echo "FAILED: $2 exited with $code"; }
"#;

const TIME_MAX: Duration = Duration::from_mins(10);

/// The commands of a page, each with its line number.
pub(crate) fn commands(page: &str) -> Vec<(usize, String)> {
    let (mut lines, mut commands) = ((1..).zip(page.lines()), Vec::new());
    while let Some((number, fence)) = lines.find(|(_, line)| line.trim().starts_with("```")) {
        let mut block = lines.by_ref().take_while(|(_, line)| line.trim() != "```");
        if fence == "```python" {
            let program = block.map(|(_, line)| line).collect::<Vec<_>>().join("\n");
            commands.push((number, format!("python3 - <<'END'\n{program}\nEND")));
            continue;
        }
        while let Some((number, line)) = block.next() {
            let Some(start) = line.trim().strip_prefix("$ ") else { continue };
            let mut command = start.to_owned();
            while command.ends_with('\\') {
                command = format!("{command}\n{}", block.next().unwrap().1);
            }
            commands.extend(fence.ends_with("console").then_some((number, command)));
        }
    }
    commands
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_tutorials_work_as_written() {
    if !is_available("curl --fail-with-body --version", "the tutorials") {
        return;
    }
    let has_python = is_available(HAS_PYTHON_PACKAGE, "the Python in the tutorials");
    let mut script = PRELUDE.to_owned();
    for page in PAGES {
        let commands = commands(&fs::read_to_string(format!("{ROOT}/{page}")).unwrap());
        assert!(!commands.is_empty(), "{page}");
        for (line, command) in commands {
            if INSTALLERS.iter().any(|start| command.starts_with(start))
                || (command.starts_with("python3") && !has_python)
            {
                continue;
            }
            let starts_cluster = command
                .strip_prefix("atoll dev")
                .is_some_and(|rest| !rest.trim().starts_with(char::is_alphabetic));
            let prefix = if starts_cluster { "background " } else { "" };
            let code = command
                .split_once("exit code ")
                .and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
            script += &format!("{prefix}{command}\nexpect {} {page}:{line}\n", code.unwrap_or("0"));
        }
    }
    let (_seats, folder) = (Seats::all().await, tempfile::tempdir().unwrap());
    let mut bash =
        tokio::process::Command::from(shell(&format!("exec 2>&1\n{script}echo FINISHED")));
    let run = bash.current_dir(&folder).env("HOME", folder.path()).kill_on_drop(true).output();
    let output = tokio::time::timeout(TIME_MAX, run).await.unwrap().unwrap();
    let output = String::from_utf8_lossy(&output.stdout);
    assert!(output.contains("FINISHED") && !output.contains("FAILED: "), "{output}");
}

#[tokio::test]
async fn the_command_reference_is_current() {
    let generated = Cli::new(ROOT.as_ref()).ok(&["man", "--markdown"]).await;
    let page = fs::read_to_string(format!("{ROOT}/docs/reference/commands.md")).unwrap();
    assert!(generated.text() == page, "run `atoll man --markdown > docs/reference/commands.md`");
}
