"""Runs one entry and judges it, with a second chance where the tables allow one."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass, field

from .processes import Command, Ending, Launcher
from .programs import build_programs, gave_a_pass
from .repeatable import RepeatRules
from .table import Entry, Repeat
from .tally import Tally, count_tests

CARGO_TEST_FAILED = 101


@dataclass(frozen=True)
class Flake:
    """What failed and then passed alone, with the output of the failure."""

    name: str
    first_output: str


@dataclass
class Verdict:
    """`problem` is empty if the entry passed."""

    entry: Entry
    ending: Ending
    tally: Tally
    problem: str
    seconds: float
    flakes: list[Flake] = field(default_factory=list)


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
    rules: RepeatRules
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
        return Verdict(entry, ending, tally, problem_of(entry, tally, ending.problem), ending.seconds)

    def reconsider(self, verdict: Verdict) -> Verdict:
        """Repeats what failed, if that is allowed. Call it while nothing else runs."""
        if verdict.problem and verdict.entry.repeat is Repeat.WHOLE:
            return self.repeat_whole(verdict)
        if verdict.entry.repeat is Repeat.TESTS and self.only_repeatable_tests_failed(verdict):
            return self.repeat_tests(verdict)
        return verdict

    def repeat_whole(self, first: Verdict) -> Verdict:
        second = self.run(first.entry, f"{first.entry.full_name}.repeated")
        if second.problem:
            first.problem += f"; a second run: {second.problem}"
            first.seconds += second.seconds
            return first
        second.seconds += first.seconds
        second.flakes.append(Flake(f"{first.entry.full_name} ({first.problem})", first.ending.output))
        return second

    def only_repeatable_tests_failed(self, verdict: Verdict) -> bool:
        tally = verdict.tally
        all_are_named = 0 < tally.failed == len(tally.failed_tests)
        ran_to_its_end = verdict.ending.code == CARGO_TEST_FAILED and not tally.unfinished
        return all_are_named and ran_to_its_end and all(self.rules.allow(test) for test in tally.failed_tests)

    def repeat_tests(self, verdict: Verdict) -> Verdict:
        entry = verdict.entry
        programs = {program.name: program for program in build_programs()}
        for test in verdict.tally.failed_tests:
            command = programs[test.program].alone(test.name, self.variables(entry))
            ending = self.launcher.run(command, self.limit_s(entry), f"{entry.full_name}.repeated.{test.name}")
            verdict.seconds += ending.seconds
            if ending.problem or not gave_a_pass(ending.output):
                verdict.problem = f"{test.name} failed, and again alone"
                return verdict
            verdict.tally.failed -= 1
            verdict.tally.passed += 1
            verdict.flakes.append(Flake(f"{test.program} {test.name}", test.output))
        verdict.problem = problem_of(entry, verdict.tally, exit_problem="")
        return verdict
