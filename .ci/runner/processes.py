"""Runs a command within a limit of time, keeps its output, and leaves no process behind."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

# How long a command may clean up after SIGTERM.
GRACE_S = 10


@dataclass(frozen=True)
class Command:
    words: list[str]
    variables: dict[str, str] = field(default_factory=dict)
    directory: Path | None = None


@dataclass(frozen=True)
class Ending:
    """How a command ended. `problem` is empty for exit code 0; a command that ran out of time has no `code`."""

    problem: str
    code: int | None
    seconds: float
    output: str
    log: Path


class Launcher:
    """Starts commands, from any thread, until `interrupt` ends them all."""

    def __init__(self, logs: Path) -> None:
        logs.mkdir(parents=True, exist_ok=True)
        self.logs = logs
        self.interrupted = threading.Event()

    def interrupt(self) -> None:
        self.interrupted.set()

    def run(self, command: Command, limit_s: float, log_name: str) -> Ending:
        log = self.logs / f"{log_name}.log"
        began = time.monotonic()
        # A file, not a pipe: a process that outlives its test cannot hold the run up.
        with log.open("wb") as output:
            # A group, not a session: the kernel compares priorities only within one session.
            process = subprocess.Popen(
                command.words,
                env=os.environ | command.variables,
                cwd=command.directory,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                process_group=0,
            )
        try:
            code = self.wait(process, deadline=began + limit_s)
        finally:
            end_group(process)
        if self.interrupted.is_set():
            raise KeyboardInterrupt
        if code is None:
            problem = f"out of time after {limit_s:.0f} s"
        else:
            problem = f"exit code {code}" if code else ""
        return Ending(problem, code, time.monotonic() - began, log.read_text(errors="replace"), log)

    def wait(self, process: subprocess.Popen[bytes], deadline: float) -> int | None:
        while time.monotonic() < deadline and not self.interrupted.is_set():
            with contextlib.suppress(subprocess.TimeoutExpired):
                return process.wait(timeout=0.2)
        return None


def end_group(leader: subprocess.Popen[bytes]) -> None:
    try:
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(leader.pid, signal.SIGTERM)
            leader.wait(timeout=GRACE_S)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(leader.pid, signal.SIGKILL)
    leader.wait()
