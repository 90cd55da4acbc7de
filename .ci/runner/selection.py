"""Chooses the entries of a run. No choice depends on the clock or on the speed of the machine."""

from __future__ import annotations

import hashlib
from dataclasses import replace

from .table import Entry, Run, UsageError

# What the fixed entries of the gate leave of its 25 minutes, in the unit of the column `takes`.
DRAW_BUDGET_S = 60


def marked(table: list[Entry], *runs: Run) -> list[Entry]:
    return [entry for entry in table if entry.runs & set(runs)]


def one_by_one(entries: list[Entry]) -> list[Entry]:
    """For a run that may lack the entry which another is meant to run behind."""
    return [replace(entry, runs=entry.runs - {Run.BEHIND}) for entry in entries]


def drawn(table: list[Entry], commit: str) -> list[Entry]:
    """The long entries that fit the budget, tried in an order that follows from the commit."""

    def lot(entry: Entry) -> bytes:
        return hashlib.sha256(f"{commit} {entry.full_name}".encode()).digest()

    left_s = DRAW_BUDGET_S
    chosen = []
    for entry in sorted(marked(table, Run.LONG), key=lot):
        if entry.takes_s is not None and entry.takes_s <= left_s:
            left_s -= entry.takes_s
            chosen.append(entry)
    return [entry for entry in table if entry in chosen]


def due(table: list[Entry], changed: list[str], earlier_table: list[Entry]) -> list[Entry]:
    """The long entries that a changed path concerns, or whose command is new."""
    earlier_commands = {entry.command for entry in marked(earlier_table, Run.LONG)}
    return [
        entry
        for entry in marked(table, Run.LONG)
        if entry.command not in earlier_commands or any(entry.concerns(path) for path in changed)
    ]


def is_named(entry: Entry, name: str) -> bool:
    return name in (entry.name, entry.full_name)


def named(table: list[Entry], names: list[str]) -> list[Entry]:
    for name in names:
        if not any(is_named(entry, name) for entry in table):
            raise UsageError(f"no entry is named {name}; `.ci/run --list full` and `--list soak` show the names")
    return [entry for entry in table if any(is_named(entry, name) for name in names)]
