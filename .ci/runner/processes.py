"""Runs a command within a limit of time, keeps its output, and leaves no process behind."""

import contextlib
import math
import os
import signal
import subprocess
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

# How long a command may clean up after SIGTERM.
GRACE_S = 10
POLL_S = 0.05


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
    cpu_seconds: float
    output: str
    log: Path


class ProcessGroup:
    """A command and all that it starts."""

    def __init__(self, leader: subprocess.Popen[bytes]) -> None:
        self.leader = leader
        # Known after the end. A process counts only if its parent has waited for it.
        self.cpu_seconds = 0.0

    def poll(self) -> int | None:
        """The leader's exit code, once it has ended."""
        if self.leader.returncode is None:
            pid, status, usage = os.wait4(self.leader.pid, os.WNOHANG)
            if pid:
                self.leader.returncode = os.waitstatus_to_exitcode(status)
                self.cpu_seconds = usage.ru_utime + usage.ru_stime
        return self.leader.returncode

    def wait(self, deadline: float, interrupted: threading.Event | None = None) -> int | None:
        while self.poll() is None and time.monotonic() < deadline and not (interrupted and interrupted.is_set()):
            time.sleep(POLL_S)
        return self.leader.returncode

    def end(self) -> None:
        try:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.leader.pid, signal.SIGTERM)
                self.wait(time.monotonic() + GRACE_S)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.leader.pid, signal.SIGKILL)
        self.wait(math.inf)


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
        group = ProcessGroup(process)
        try:
            code = group.wait(began + limit_s, self.interrupted)
        finally:
            group.end()
        if self.interrupted.is_set():
            raise KeyboardInterrupt
        if code is None:
            problem = f"out of time after {limit_s:.0f} s"
        else:
            problem = f"exit code {code}" if code else ""
        return Ending(problem, code, time.monotonic() - began, group.cpu_seconds, log.read_text(errors="replace"), log)
