"""Prints verdicts. The end of a long output is what gets read, so the summary repeats all that matters."""

from __future__ import annotations

import os

from .tally import excerpt
from .verdicts import Verdict

# How much of an output the console shows. The entry's file has all of it.
SHOWN_LINES = 80


def say(*lines: str) -> None:
    print("\n".join(lines), flush=True)


def indented(lines: list[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def headline(verdict: Verdict) -> str:
    entry = verdict.entry
    counts = f"{verdict.tally.passed} passed" if entry.least else ""
    if verdict.tally.skipped:
        counts += f", {len(verdict.tally.skipped)} skipped"
    if verdict.problem:
        word = f"FAILED: {verdict.problem}"
    else:
        word = "FLAKY" if verdict.flaky_output else "ok"
    return f"{entry.full_name:<22} {verdict.seconds:5.0f} s of {entry.limit_s:4}  {counts:<23} {word}"


def report_entry(verdict: Verdict) -> None:
    say(headline(verdict), *indented([f"skipped {reason}" for reason in verdict.tally.skipped]))
    if verdict.flaky_output:
        say("    It passed at the second try. Its first output:")
        say(*indented(verdict.flaky_output.splitlines()[-SHOWN_LINES:]))
    if verdict.problem:
        failed_tests = verdict.tally.unfinished + verdict.tally.failed_tests
        for output in [f"---- {test.name}\n{test.output}" for test in failed_tests] or [verdict.ending.output]:
            say(*indented(output.splitlines()[-SHOWN_LINES:]))


def report_run(verdicts: list[Verdict], not_run: int, seed: int, seconds: float) -> None:
    say("", f"== {len(verdicts)} entries in {seconds / 60:.1f} minutes, seed {seed}")
    if not_run:
        say(f"{not_run} entries did not run, because of the failure before them")
    for verdict in verdicts:
        if verdict.flaky_output:
            say(f"FLAKY {verdict.entry.full_name}", *indented(excerpt(verdict.flaky_output)))
    for verdict in verdicts:
        if verdict.problem:
            say(headline(verdict), *indented(excerpt(verdict.ending.output)))
            say(f"    output: {os.path.relpath(verdict.ending.log)}")
            say(f"    again:  STERNPOST_TEST_SEED={seed} .ci/run {verdict.entry.full_name}")
    # An entry without tests counts as one check.
    passed = sum(verdict.tally.passed if verdict.entry.least else not verdict.problem for verdict in verdicts)
    failed = sum(max(verdict.tally.failed, 1) for verdict in verdicts if verdict.problem)
    skipped = sum(len(verdict.tally.skipped) for verdict in verdicts)
    say(f"{passed} passed, {failed} failed, {skipped} skipped")
