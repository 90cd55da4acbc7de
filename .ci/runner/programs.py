"""Finds cargo's test programs, to list their tests or run one alone."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

from .processes import Command
from .table import UsageError
from .tally import count_tests


@dataclass(frozen=True)
class Program:
    name: str
    kind: str
    executable: str
    package: Path

    def tests(self, *filters: str) -> list[str]:
        listed = subprocess.check_output([self.executable, "--list", *filters], text=True)
        return [line.removesuffix(": test") for line in listed.splitlines() if line.endswith(": test")]

    def alone(self, test: str, variables: dict[str, str]) -> Command:
        variables = variables | {"CARGO_MANIFEST_DIR": str(self.package)}
        return Command([self.executable, "--exact", test], variables, self.package)


def build_programs() -> list[Program]:
    command = ["cargo", "test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise UsageError(f"the tests cannot be built:\n{done.stderr}")
    messages = [json.loads(line) for line in done.stdout.splitlines()]
    return [
        Program(
            name=message["target"]["name"].replace("-", "_"),
            kind=message["target"]["kind"][0],
            executable=message["executable"],
            package=Path(message["manifest_path"]).parent,
        )
        for message in messages
        if message.get("executable") and message["profile"]["test"]
    ]


def gave_a_pass(output: str) -> bool:
    """Whether the one test that a program was asked for ran to its end and passed."""
    tally = count_tests(output)
    return tally.passed == 1 and not tally.skipped
