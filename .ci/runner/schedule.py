"""Runs entries in their order, some of them behind another."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from .checkout import PassedEntries
from .report import keep_times, report_entry, report_run, say
from .table import Entry, Run
from .verdicts import Judge, Verdict


@dataclass(frozen=True)
class Stage:
    """One entry, and those that use the CPU time that it leaves."""

    front: Entry
    behind: list[Entry]


def stages_of(entries: list[Entry]) -> list[Stage]:
    stages: list[Stage] = []
    for entry in entries:
        if stages and Run.BEHIND in entry.runs:
            stages[-1].behind.append(entry)
        else:
            stages.append(Stage(entry, []))
    return stages


def run_stage(judge: Judge, stage: Stage) -> list[Verdict]:
    if stage.behind:
        say(f"== behind {stage.front.full_name}: {' '.join(entry.full_name for entry in stage.behind)}")
    with ThreadPoolExecutor(max_workers=1) as lane:
        behind = [lane.submit(judge.run, entry, entry.full_name, idle=True) for entry in stage.behind]
        try:
            verdicts = [judge.run(stage.front, stage.front.full_name), *(task.result() for task in behind)]
        except BaseException:
            judge.launcher.interrupt()
            lane.shutdown(cancel_futures=True)
            raise
    return [judge.reconsider(verdict) for verdict in verdicts]


def run_entries(judge: Judge, entries: list[Entry], passed: PassedEntries, *, fail_fast: bool) -> bool:
    """Returns whether all passed."""
    began = time.monotonic()
    say(f"== {len(entries)} entries, seed {judge.seed}; their outputs are in {judge.launcher.logs}")
    verdicts: list[Verdict] = []
    for stage in stages_of(entries):
        passed.forget([stage.front, *stage.behind])
        for verdict in run_stage(judge, stage):
            report_entry(verdict)
            keep_times(verdict, judge.launcher.logs / "times.tsv")
            verdicts.append(verdict)
            if not verdict.problem:
                passed.add(verdict.entry)
        failed = [verdict.entry for verdict in verdicts if verdict.problem]
        if any(fail_fast or Run.FIRST in entry.runs for entry in failed):
            break
    report_run(verdicts, len(entries) - len(verdicts), judge.seed, time.monotonic() - began)
    return not any(verdict.problem for verdict in verdicts)
