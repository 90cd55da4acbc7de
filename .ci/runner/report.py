"""Prints verdicts. The end of a long output is what gets read, so the summary repeats all that matters."""

import os
import time
from pathlib import Path

from .tally import excerpt
from .verdicts import Verdict

# How much of an output the console shows. The entry's file has all of it.
SHOWN_LINES = 80


def say(*lines: str) -> None:
    print("\n".join(lines), flush=True)


def indented(lines: list[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def outcome(verdict: Verdict) -> str:
    if verdict.problem:
        return f"FAILED: {verdict.problem}"
    return "FLAKY" if verdict.flaky_output else "ok"


def headline(verdict: Verdict) -> str:
    entry = verdict.entry
    counts = f"{verdict.tally.passed} passed" if entry.least else ""
    if verdict.tally.skipped:
        counts += f", {len(verdict.tally.skipped)} skipped"
    times = f"{verdict.seconds:5.0f} s of {entry.limit_s:4} {verdict.cpu_seconds:5.0f} CPU s"
    return f"{entry.full_name:<22} {times}  {counts:<23} {outcome(verdict)}"


def keep_times(verdict: Verdict, file: Path) -> None:
    """Appends a row to the table of all runs."""
    row = {
        "date": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "entry": verdict.entry.full_name,
        "wall_s": f"{verdict.seconds:.1f}",
        "cpu_s": f"{verdict.cpu_seconds:.1f}",
        "outcome": outcome(verdict),
    }
    with file.open("a") as table:
        if table.tell() == 0:
            print(*row, sep="\t", file=table)
        print(*row.values(), sep="\t", file=table)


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
    cpu_minutes = sum(verdict.cpu_seconds for verdict in verdicts) / 60
    say("", f"== {len(verdicts)} entries in {seconds / 60:.1f} minutes, {cpu_minutes:.1f} CPU minutes, seed {seed}")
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
