"""Runs entries in their order, some of them behind the others of their paragraph."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import groupby

from .checkout import PassedEntries
from .report import headline, keep_times, report_entry, report_run, say
from .table import Entry, Run
from .verdicts import Judge, Verdict


@dataclass
class Schedule:
    """The state of one run."""

    judge: Judge
    passed: PassedEntries
    fail_fast: bool
    verdicts: list[Verdict] = field(default_factory=list)
    # After some failures, no further entry starts.
    is_stopped: bool = False
    # Both lanes print, and write the same files.
    lock: threading.Lock = field(default_factory=threading.Lock)

    def record(self, verdict: Verdict) -> None:
        with self.lock:
            report_entry(verdict)
            keep_times(verdict, self.judge.launcher.logs / "times.tsv")
            self.verdicts.append(verdict)
            if not verdict.problem:
                self.passed.add(verdict.entry)
            elif self.fail_fast or Run.FIRST in verdict.entry.runs:
                self.is_stopped = True

    def run_lane(self, entries: list[Entry], *, is_alone: bool) -> list[Verdict]:
        """Runs the entries one after the other. Returns the failures whose second try must wait for the other lane."""
        undecided: list[Verdict] = []
        for entry in entries:
            with self.lock:
                if self.is_stopped:
                    break
                self.passed.forget([entry])

            verdict = self.judge.run(entry, entry.full_name, idle=Run.BEHIND in entry.runs and not is_alone)
            if verdict.problem and entry.tries > 1 and not is_alone:
                say(f"{headline(verdict)}; its second try follows its paragraph")
                undecided.append(verdict)
            else:
                self.record(self.judge.reconsider(verdict))
        return undecided

    def run_paragraph(self, entries: list[Entry]) -> None:
        front = [entry for entry in entries if Run.BEHIND not in entry.runs]
        behind = [entry for entry in entries if Run.BEHIND in entry.runs]
        # With --fail-fast, no second try may wait for a lane.
        if not front or not behind or self.fail_fast:
            self.run_lane(entries, is_alone=True)
            return

        say(f"== behind, from {front[0].full_name} on: {' '.join(entry.full_name for entry in behind)}")
        with ThreadPoolExecutor(max_workers=1) as pool:
            second_lane = pool.submit(self.run_lane, behind, is_alone=False)
            try:
                undecided = self.run_lane(front, is_alone=False) + second_lane.result()
            except BaseException:
                self.judge.launcher.interrupt()
                raise

        for verdict in undecided:
            self.record(self.judge.reconsider(verdict))


def run_entries(judge: Judge, entries: list[Entry], passed: PassedEntries, *, fail_fast: bool) -> bool:
    """Returns whether all passed."""
    began = time.monotonic()
    say(f"== {len(entries)} entries, seed {judge.seed}; their outputs are in {judge.launcher.logs}")

    schedule = Schedule(judge, passed, fail_fast)
    for _, paragraph in groupby(entries, key=lambda entry: entry.paragraph):
        if not schedule.is_stopped:
            schedule.run_paragraph(list(paragraph))

    verdicts = schedule.verdicts
    report_run(verdicts, len(entries) - len(verdicts), judge.seed, time.monotonic() - began)
    return not any(verdict.problem for verdict in verdicts)
