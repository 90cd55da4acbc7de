"""Finds cargo's test programs, to run one test alone."""

from __future__ import annotations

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
    executable: str
    package: Path

    def tests(self) -> list[str]:
        listed = subprocess.run([self.executable, "--list"], capture_output=True, text=True, check=True).stdout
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
            message["target"]["name"].replace("-", "_"), message["executable"], Path(message["manifest_path"]).parent
        )
        for message in messages
        if message.get("executable") and message["profile"]["test"]
    ]


def gave_a_pass(output: str) -> bool:
    """Whether the one test that a program was asked for ran to its end and passed."""
    tally = count_tests(output)
    return tally.passed == 1 and not tally.skipped
