"""The programs that an operator needs, and their minimum versions."""

import re
import subprocess
from dataclasses import dataclass


def parse_version(text: str) -> tuple[int, ...]:
    return tuple(int(part) for part in text.split("."))


@dataclass(frozen=True)
class Tool:
    command: tuple[str, ...]
    prefix: str
    """The text before the version number in the command's output."""
    minimum: str
    purpose: str

    def problem(self) -> str | None:
        """Returns why the installed program cannot be used, if so."""
        name = self.command[0]
        fix = f"install version {self.minimum} or later, which {self.purpose}"
        try:
            done = subprocess.run(
                self.command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
            )
        except OSError as error:
            return f"cannot run `{name}` ({error.strerror}): {fix}"
        output = (done.stdout + done.stderr).strip()
        found = re.search(re.escape(self.prefix) + r"(\d+(?:\.\d+)+)", output)
        if not found:
            return f"`{' '.join(self.command)}` printed {output!r} instead of a version: {fix}"
        if parse_version(found[1]) < parse_version(self.minimum):
            return f"`{name}` is version {found[1]}: {fix}"
        return None


AWS_CLI = Tool(("aws", "--version"), "aws-cli/", "2.12", "can open SSH tunnels to the nodes")
TOOLS = (
    Tool(("terraform", "version"), " v", "1.7", "the modules require"),
    AWS_CLI,
    Tool(("ssh", "-V"), "OpenSSH_", "7.6", "supports StrictHostKeyChecking=accept-new"),
    Tool(("atoll", "--version"), "atoll ", "0.1", "issues the certificates"),
)
