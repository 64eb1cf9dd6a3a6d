//! The fallbacks give the same answers as `/proc`.

use rustix::process::{Signal, getpgrp};

use super::*;

#[test]
fn the_table_has_this_process() {
    let fallback = fs::exists("/bin/ps").unwrap().then(list_with_ps);
    for table in fallback.into_iter().chain([list()]) {
        let own = table
            .unwrap()
            .into_iter()
            .find(|row| row.id.cast_unsigned() == std::process::id())
            .unwrap();
        assert_eq!(own.parent.cast_unsigned(), std::os::unix::process::parent_id());
        assert_eq!(own.group, getpgrp().as_raw_pid());
    }
}

#[test]
fn a_shell_reports_the_signals_that_it_inherits_as_ignored() {
    let mut shell = Command::new("nohup");
    shell.arg("/bin/sh");
    let signals = [Signal::USR1, Signal::HUP, Signal::TERM].map(Signal::as_raw);
    assert_eq!(ignored_by_shell(shell, &signals).unwrap(), [Signal::HUP.as_raw()]);
}
