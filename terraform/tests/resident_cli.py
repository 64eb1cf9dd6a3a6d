"""Runs AWS CLI commands in one process, which saves over a second of start-up time for each.

Run it with the CLI's own Python. Each input line is a JSON array of arguments, and each output
line a JSON array of exit code, stdout and stderr.
"""

import io
import json
import sys
from contextlib import redirect_stderr, redirect_stdout

from awscli.clidriver import create_clidriver

loader = create_clidriver().session.get_component("data_loader")
for line in sys.stdin:
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        driver = create_clidriver()
        driver.session.register_component("data_loader", loader)
        code = driver.main(json.loads(line))
    print(json.dumps([code, out.getvalue(), err.getvalue()]), flush=True)
