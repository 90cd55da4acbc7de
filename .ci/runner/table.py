"""Reads `.ci/entries`, the table of everything that `.ci/run` can run."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from enum import Enum
from fnmatch import fnmatchcase

TABLE = ".ci/entries"
COLUMNS = ("name", "runs", "paths", "takes", "limit", "least", "repeat", "command")


class UsageError(Exception):
    """The command line or a table is wrong. The text says how."""


class Run(Enum):
    """A word of the column `runs`."""

    FIRST = "first"
    QUICK = "quick"
    GATE = "gate"
    BEHIND = "behind"
    LONG = "long"
    SOAK = "soak"


class Repeat(Enum):
    """A word of the column `repeat`."""

    NEVER = "never"
    WHOLE = "whole"
    TESTS = "tests"


@dataclass(frozen=True)
class Entry:
    """One row, or one piece of a row. The head of the table explains the columns."""

    name: str
    runs: frozenset[Run]
    paths: tuple[str, ...]
    takes_s: int | None
    limit_s: int
    least: int
    repeat: Repeat
    command: str
    piece: int = 1
    pieces: int = 1

    @property
    def full_name(self) -> str:
        return self.name if self.pieces == 1 else f"{self.name}.{self.piece}"

    @property
    def size(self) -> str:
        """The value of STERNPOST_TEST_SIZE."""
        if Run.SOAK in self.runs:
            return "soak"
        return "long" if Run.LONG in self.runs else "small"

    def concerns(self, path: str) -> bool:
        return any(matches(pattern, path) for pattern in self.paths)


def matches(pattern: str, path: str) -> bool:
    """A pattern that ends in a slash names a folder; any other is a shell pattern."""
    return path.startswith(pattern) if pattern.endswith("/") else fnmatchcase(path, pattern)


def lines_of(text: str) -> list[tuple[int, str]]:
    """The numbered lines that are neither empty nor a comment."""
    numbered = enumerate((line.strip() for line in text.splitlines()), start=1)
    return [(number, line) for number, line in numbered if line and not line.startswith("#")]


def parse_table(text: str) -> list[Entry]:
    groups: dict[str, tuple[str, ...]] = {}
    entries: list[Entry] = []
    for number, line in lines_of(text):
        try:
            if line.startswith("@"):
                name, *paths = line.split()
                groups[name] = expand(paths, groups)
                continue
            pieces = parse_row(line, groups)
            if any(entry.name == pieces[0].name for entry in entries):
                raise ValueError(f"an earlier row is named {pieces[0].name} too")
            entries += pieces
        except ValueError as error:
            raise UsageError(f"{TABLE}:{number}: {error}") from error
    return entries


def expand(words: list[str], groups: dict[str, tuple[str, ...]]) -> tuple[str, ...]:
    paths: list[str] = []
    for word in words:
        if word.startswith("@") and word not in groups:
            raise ValueError(f"no line above defines {word}")
        paths += groups.get(word, (word,))
    return tuple(paths)


def parse_row(line: str, groups: dict[str, tuple[str, ...]]) -> list[Entry]:
    cells = line.split(maxsplit=len(COLUMNS) - 1)
    if len(cells) != len(COLUMNS):
        raise ValueError(f"a row has the columns {', '.join(COLUMNS)}")
    row = dict(zip(COLUMNS, cells, strict=True))
    name, _, pieces = row["name"].partition("*")
    entry = Entry(
        name=name,
        runs=frozenset(Run(word) for word in row["runs"].split(",")),
        paths=() if row["paths"] == "-" else expand(row["paths"].split(","), groups),
        takes_s=None if row["takes"] == "-" else int(row["takes"]),
        limit_s=int(row["limit"]),
        least=0 if row["least"] == "-" else int(row["least"]),
        repeat=Repeat(row["repeat"]),
        command=row["command"],
        pieces=int(pieces or 1),
    )
    if entry.pieces < 1:
        raise ValueError("a row has at least one piece")
    if entry.repeat is Repeat.TESTS and not re.fullmatch(r"cargo test[^;&|]* --no-fail-fast[^;&|]*", entry.command):
        raise ValueError("`tests` needs one `cargo test` with --no-fail-fast, or a flake could hide a failure")
    if Run.LONG in entry.runs and not entry.paths:
        raise ValueError("a long entry without paths would never be due")
    return [replace(entry, piece=piece) for piece in range(1, entry.pieces + 1)]
