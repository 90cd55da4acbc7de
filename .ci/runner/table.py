"""Reads `.ci/entries`, the table of everything that `.ci/run` can run."""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum

TABLE = ".ci/entries"
COLUMNS = ("name", "runs", "limit", "least", "tries", "command")


class UsageError(Exception):
    """The command line or a table is wrong. The text says how."""


class Run(Enum):
    """A word of the column `runs`."""

    FIRST = "first"
    QUICK = "quick"
    GATE = "gate"
    BEHIND = "behind"
    EXTENDED = "extended"
    FULL = "full"
    SOAK = "soak"


LISTS = {
    "gate": {Run.FIRST, Run.GATE},
    "extended": {Run.FIRST, Run.EXTENDED},
    "full": {Run.FIRST, Run.GATE, Run.EXTENDED, Run.FULL},
    "quick": {Run.QUICK},
    "soak": {Run.FIRST, Run.SOAK},
}


@dataclass(frozen=True)
class Entry:
    """One row, or one piece of a row. The head of the table explains the columns."""

    name: str
    runs: frozenset[Run]
    limit_s: int
    least: int
    tries: int
    command: str
    piece: int = 1
    pieces: int = 1
    # The number of empty lines above it.
    paragraph: int = 0

    @property
    def full_name(self) -> str:
        return self.name if self.pieces == 1 else f"{self.name}.{self.piece}"

    def is_named(self, name: str) -> bool:
        return name in (self.name, self.full_name)

    @property
    def size(self) -> str:
        """The value of STERNPOST_TEST_SIZE."""
        if Run.SOAK in self.runs:
            return "soak"
        return "long" if self.runs & {Run.EXTENDED, Run.FULL} else "small"


def parse_table(text: str) -> list[Entry]:
    entries: list[Entry] = []
    paragraph = 0
    for number, line in enumerate(text.splitlines(), start=1):
        if not line.strip():
            paragraph += 1
        if not line.strip() or line.startswith("#"):
            continue
        try:
            pieces = parse_row(line, paragraph)
            if any(entry.name == pieces[0].name for entry in entries) or pieces[0].name in LISTS:
                raise ValueError(f"a list or an earlier row is named {pieces[0].name} too")
            entries += pieces
        except ValueError as error:
            raise UsageError(f"{TABLE}:{number}: {error}") from error
    return entries


def parse_row(line: str, paragraph: int) -> list[Entry]:
    cells = line.strip().split(maxsplit=len(COLUMNS) - 1)
    if len(cells) != len(COLUMNS):
        raise ValueError(f"a row has the columns {', '.join(COLUMNS)}")
    row = dict(zip(COLUMNS, cells, strict=True))
    name, _, pieces = row["name"].partition("*")
    entry = Entry(
        name=name,
        runs=frozenset(Run(word) for word in row["runs"].split(",")),
        limit_s=int(row["limit"]),
        least=0 if row["least"] == "-" else int(row["least"]),
        tries=int(row["tries"]),
        command=row["command"],
        pieces=int(pieces or 1),
        paragraph=paragraph,
    )
    if entry.pieces < 1 or entry.tries not in (1, 2):
        raise ValueError("a row has at least one piece, and one or two tries")
    if not any(entry.runs & runs for runs in LISTS.values()):
        raise ValueError("a row belongs to a list")
    return [replace(entry, piece=piece) for piece in range(1, entry.pieces + 1)]


def named(table: list[Entry], names: list[str]) -> list[Entry]:
    """These entries, one after the other."""
    for name in names:
        if not any(entry.is_named(name) for entry in table):
            raise UsageError(f"no entry is named {name}; {TABLE} has the names")
    return [replace(entry, runs=entry.runs - {Run.BEHIND}) for entry in table if any(map(entry.is_named, names))]
