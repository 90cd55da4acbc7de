"""Runs one entry and judges it, with a second chance where the table allows one."""

import math
import time
from dataclasses import dataclass

from .processes import Command, Ending, Launcher
from .table import Entry
from .tally import Tally, count_tests


@dataclass
class Verdict:
    """`problem` is empty if the entry passed."""

    entry: Entry
    ending: Ending
    tally: Tally
    problem: str
    seconds: float
    cpu_seconds: float
    # The output of a first try that failed, if the second has passed.
    flaky_output: str | None = None


def problem_of(entry: Entry, tally: Tally, exit_problem: str) -> str:
    if tally.unfinished:
        return f"the tests of {tally.unfinished[0].program} did not finish: {exit_problem}"
    if tally.failed:
        return f"{tally.failed} of its tests failed"
    if exit_problem:
        return exit_problem
    if tally.skipped and entry.size != "small":
        return f"a test cannot run here: {tally.skipped[0]}"
    if tally.passed < entry.least:
        return f"{tally.passed} tests passed, {entry.least} are the least"
    return ""


@dataclass(frozen=True)
class Judge:
    launcher: Launcher
    seed: int
    # The end of the whole run, on the monotonic clock.
    deadline: float = math.inf

    def variables(self, entry: Entry) -> dict[str, str]:
        # Large tests keep a core busy each, so they get fewer threads than .cargo/config.toml gives to small ones.
        threads = {} if entry.size == "small" else {"RUST_TEST_THREADS": "2"}
        return {
            **threads,
            "STERNPOST_TEST_SEED": str(self.seed + entry.piece - 1),
            "STERNPOST_TEST_SIZE": entry.size,
            "PIECE": str(entry.piece),
            "PIECES": str(entry.pieces),
        }

    def limit_s(self, entry: Entry) -> float:
        return max(0, min(entry.limit_s, self.deadline - time.monotonic()))

    def run(self, entry: Entry, log_name: str, *, idle: bool = False) -> Verdict:
        """With `idle`, the entry gets only the CPU time that nothing else wants."""
        priority = ["chrt", "--idle", "0"] if idle else []
        command = Command([*priority, "bash", "-euo", "pipefail", "-c", entry.command], self.variables(entry))
        ending = self.launcher.run(command, self.limit_s(entry), log_name)
        tally = count_tests(ending.output)
        problem = problem_of(entry, tally, ending.problem)
        return Verdict(entry, ending, tally, problem, ending.seconds, ending.cpu_seconds)

    def reconsider(self, first: Verdict) -> Verdict:
        """Repeats an entry that failed, if it has a second try. Call it while nothing else runs."""
        if not first.problem or first.entry.tries == 1:
            return first

        second = self.run(first.entry, f"{first.entry.full_name}.repeated")
        if second.problem:
            first.problem += f"; a second run: {second.problem}"
            first.seconds += second.seconds
            first.cpu_seconds += second.cpu_seconds
            return first
        second.seconds += first.seconds
        second.cpu_seconds += first.cpu_seconds
        second.flaky_output = f"{first.ending.output}{first.problem}\n"
        return second
