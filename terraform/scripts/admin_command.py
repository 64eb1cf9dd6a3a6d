"""Runs `atoll` on a node as an administrator. Run it where you ran `terraform apply`.

Standard input, output and the exit code are passed through. File names refer to the node.
If this script is interrupted or loses its connection, the command stops on the node too.
Exit code 255 means that the connection was lost: the command may have run, fully or in part.
"""

import argparse
import shutil
import sys
from pathlib import Path

import processes
from admin import Admin
from cluster import NoAnswer, add_skip_option, ask, fail, machines

WRAPPER = Path(__file__).with_name("atoll")


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/atoll", description=__doc__, allow_abbrev=False)
    parser.add_argument("--certs", type=Path, default=Path("certs"), help="the CA's folder")
    add_skip_option(parser)
    parser.add_argument("command", nargs=argparse.REMAINDER, help="such as: keyspace create app")
    arguments = parser.parse_args()
    if not arguments.command:
        parser.error("name a command, such as `status`")
    program = shutil.which("atoll")
    if not program or WRAPPER.samefile(program):
        fail("the program `atoll` issues the certificate: put it in the PATH, before this script")
    nodes = machines(arguments.skip)
    return Admin(arguments.certs, "operator", nodes, ask(nodes)).attach(arguments.command)


if __name__ == "__main__":
    sys.argv[0] = str(WRAPPER)
    processes.prepare()
    try:
        sys.exit(main())
    except (NoAnswer, OSError) as error:
        fail(str(error))
    except processes.Interrupted as interruption:
        sys.exit(interruption.exit_code)
