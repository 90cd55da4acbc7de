"""Repeats a test or an entry on a busy machine, and counts its failures."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace

from .processes import Ending
from .programs import Program, build_programs, gave_a_pass
from .report import indented, say
from .table import Entry, UsageError
from .tally import count_tests, excerpt
from .verdicts import Judge

BUSY_LOOPS = 2
# It ends with its parent, however the parent ends.
BUSY_LOOP = "import os, sys\nparent = int(sys.argv[1])\nwhile os.getppid() == parent: pass"
TEST_LIMIT_S = 900


@dataclass(frozen=True)
class Attempt:
    problem: str
    ending: Ending


@dataclass(frozen=True)
class HuntedEntry:
    entry: Entry

    def attempt(self, judge: Judge, log_name: str) -> Attempt:
        verdict = judge.run(self.entry, log_name)
        return Attempt(verdict.problem, verdict.ending)


@dataclass(frozen=True)
class HuntedTest:
    program: Program
    name: str

    def attempt(self, judge: Judge, log_name: str) -> Attempt:
        command = self.program.alone(self.name, {"STERNPOST_TEST_SEED": str(judge.seed)})
        ending = judge.launcher.run(command, TEST_LIMIT_S, log_name)
        if not ending.problem and not gave_a_pass(ending.output):
            skipped = count_tests(ending.output).skipped
            raise UsageError(f"skipped {skipped[0]}" if skipped else f"{self.name} is marked `ignore`")
        return Attempt(ending.problem, ending)


def find_quarry(table: list[Entry], name: str) -> HuntedEntry | HuntedTest:
    for entry in table:
        if entry.is_named(name):
            return HuntedEntry(entry)
    tests = [HuntedTest(program, test) for program in build_programs() for test in program.tests()]
    similar = [test for test in tests if name in f"{test.program.name}::{test.name}"]
    found = [test for test in similar if name in (test.name, f"{test.program.name}::{test.name}")] or similar
    if not found:
        raise UsageError(f"neither an entry nor a test is named {name}")
    if len(found) > 1:
        names = indented([f"{test.program.name}::{test.name}" for test in found])
        raise UsageError("\n".join([f"{len(found)} tests have {name} in their name; choose one:", *names]))
    return found[0]


@contextlib.contextmanager
def busy_machine() -> Iterator[None]:
    loops = [subprocess.Popen([sys.executable, "-c", BUSY_LOOP, str(os.getpid())]) for _ in range(BUSY_LOOPS)]
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()


def hunt(judge: Judge, quarry: HuntedEntry | HuntedTest, seeds: list[int]) -> bool:
    """Makes one attempt for each seed, and keeps the output of those that fail. Returns whether all passed."""
    failures = 0
    with busy_machine():
        for number, seed in enumerate(seeds, start=1):
            attempt = quarry.attempt(replace(judge, seed=seed), f"hunt.{seed}.{number}")
            say(f"{number:4} seed {seed} {attempt.ending.seconds:5.1f} s  {attempt.problem or 'ok'}")
            if attempt.problem:
                failures += 1
                say(*indented([*excerpt(attempt.ending.output), f"output: {os.path.relpath(attempt.ending.log)}"]))
            else:
                attempt.ending.log.unlink()
    say(f"{failures} of {len(seeds)} failed")
    return failures == 0
