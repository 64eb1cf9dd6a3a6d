#!/usr/bin/env python3
"""Run Redis's own Tcl tests for data types against the serial database in $ATOLL_REDIS.

The database is flushed. Every failure must match a line of differences.txt. Needs tclsh.
"""

import argparse
import collections
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

TYPES = ["string", "incr", "hash", "set", "list", "list-2", "zset"]
UNITS = [f"type/{name}" for name in TYPES] + [
    "bitops",
    "bitfield",
    "hyperloglog",
    "expire",
    "pubsub",
]
TAGS = "-needs:debug -needs:repl -needs:pfdebug -needs:save -slow"
# These tests would wait for a client to block. "SDIFF fuzzing" sends 27,000 writes one by one, and transactions.py covers it.
SKIPPED = "(?i)B[LRZ]M?POP|BLMOVE|block|Linked LMOVE|Keyspace notif|SDIFF fuzzing"
HOOKS = """
rename redis connect
proc redis {args} {
    set client [connect {*}$args]
    foreach command [list [list auth $::env(PASSWORD)] [list select $::env(DATABASE)]] {
        $client {*}$command
        if {[lindex $args 2] == 1} {$client read}
    }
    return $client
}
# The tests change settings to choose an encoding in memory.
rename r send
proc r {args} {
    if {[string tolower [lindex $args 0]] in {config debug}} {return {setting 128}}
    if {[string tolower $args] eq "flushall"} {return [send flushdb]}
    send {*}$args
}
# A failed test must not leave the connection in a transaction or in another mode.
rename test run_test
proc test {args} {
    set before $::num_failed
    uplevel 1 [list run_test {*}$args]
    if {$::num_failed > $before} {reconnect}
}
"""


def run_suite(source, units):
    """Return the output of the suite."""
    url = urlsplit(os.environ["ATOLL_REDIS"])
    with tempfile.TemporaryDirectory() as home:
        helper = shutil.copytree(source / "tests", Path(home, "tests")) / "test_helper.tcl"
        helper.write_text(helper.read_text().replace("# parse arguments", HOOKS, 1))
        command = ["tclsh", helper, "--host", url.hostname, "--port", str(url.port), "--tags", TAGS]
        command += ["--singledb", "--ignore-encoding", "--ignore-digest", "--durable"]
        command += ["--timeout", "120", "--skiptest", f"/{SKIPPED}"]
        command += [word for unit in units for word in ("--single", f"unit/{unit}")]
        env = os.environ | {"TERM": "dumb", "PASSWORD": url.password, "DATABASE": url.path[1:]}
        done = subprocess.run(command, cwd=home, env=env, stdout=subprocess.PIPE, check=False)
    return done.stdout.decode(errors="replace")


def main():
    """Run the suite, and count its failures by reason."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source", type=Path, help="the sources of Redis 7.0")
    parser.add_argument("units", nargs="*", default=UNITS)
    arguments = parser.parse_args()
    lines = Path(__file__).with_name("differences.txt").read_text().splitlines()
    reasons = [line.split(" => ") for line in lines if not line.startswith("#")]
    output, end, _ = run_suite(arguments.source, arguments.units).partition("The End")
    counts = collections.Counter()
    for result in re.split(r"\n(?=\[)", output):
        if result.startswith("[err]"):
            known = (reason for pattern, reason in reasons if re.search(pattern, result))
            reason = next(known, "UNEXPLAINED")
            counts[reason] += 1
            if reason == "UNEXPLAINED":
                print(result[:400])
        elif result.startswith(("[ok]", "[skip]", "[ignore]")):
            counts["passed" if result.startswith("[ok]") else "skipped"] += 1
    for reason, count in counts.most_common():
        print(f"{count:5} {reason}")
    if not end or "[TIMEOUT]" in output:
        sys.exit(f"the suite ended early:\n{output[-1000:]}")
    sys.exit(counts["UNEXPLAINED"] > 0)


if __name__ == "__main__":
    main()
