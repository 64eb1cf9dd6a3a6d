#!/usr/bin/env python3
"""Run the conformance scenarios through some SDKs, against a new cluster."""

import argparse
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack
from pathlib import Path

from nodes import Cluster
from scenarios import SCENARIOS
from sdks import Sdk, at_once


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=Path, help="the server's binary")
    parser.add_argument("sdks", nargs="+", choices=["rust", "python", "typescript", "go"])
    parser.add_argument("-k", default="", help="only the scenarios whose names contain this")
    options = parser.parse_args()
    selected = {name: scenario for name, scenario in SCENARIOS.items() if options.k in name}
    if not selected:
        parser.error(f"-k matches none of: {', '.join(SCENARIOS)}")
    exit_code = 0
    with ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        sdks = [Sdk(name, folder, cleanup) for name in options.sdks]
        try:
            cluster = Cluster(options.atoll.resolve(), folder, cleanup)
        except AssertionError:
            print(*(log.read_text() for log in folder.glob("*.log")), sep="\n")
            raise
        at_once(sdks, lambda sdk: sdk.connect(cluster))
        for name, scenario in selected.items():
            started = time.monotonic()
            try:
                scenario(cluster, sdks)
                print(f"ok {name} ({time.monotonic() - started:.1f} s)", flush=True)
            except AssertionError:
                print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
