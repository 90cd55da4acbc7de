"""Reads `.ci/entries`, the table of everything that `.ci/run` can run."""

import fnmatch
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import Enum

TABLE = ".ci/entries"
COLUMNS = ("name", "runs", "limit", "least", "tries", "command")
# The line between the entries and their paths.
PATHS_HEADING = "[paths]"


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
    CHANGED = "changed"
    SOAK = "soak"


LISTS = {
    "gate": {Run.FIRST, Run.GATE},
    "extended": {Run.FIRST, Run.EXTENDED},
    "full": {Run.FIRST, Run.GATE, Run.EXTENDED, Run.FULL},
    # A run takes only the entries whose paths have changed, but takes them from the other lists too.
    "changed": {Run.FIRST, Run.CHANGED},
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
    # A change of these selects it for `changed`.
    paths: tuple[str, ...] = ()

    @property
    def full_name(self) -> str:
        return self.name if self.pieces == 1 else f"{self.name}.{self.piece}"

    def is_named(self, name: str) -> bool:
        return name in (self.name, self.full_name)

    def is_concerned_by(self, files: list[str]) -> bool:
        return any(matches_any(path, files) for path in self.paths)

    @property
    def size(self) -> str:
        """The value of STERNPOST_TEST_SIZE."""
        if Run.SOAK in self.runs:
            return "soak"
        return "long" if self.runs & {Run.EXTENDED, Run.FULL, Run.CHANGED} else "small"


@dataclass(frozen=True)
class Line:
    number: int
    text: str

    @property
    def is_row(self) -> bool:
        return bool(self.text.strip()) and not self.text.startswith("#")

    @contextmanager
    def blamed(self) -> Iterator[None]:
        """Reports a ValueError as a mistake in this line."""
        try:
            yield
        except ValueError as error:
            raise UsageError(f"{TABLE}:{self.number}: {error}") from error


def parse_table(text: str, tracked: list[str]) -> list[Entry]:
    """Each path must match one of the `tracked` files, so that a moved file cannot silently drop out."""
    lines = [Line(number, line) for number, line in enumerate(text.splitlines(), start=1)]
    heading = next((index for index, line in enumerate(lines) if line.text == PATHS_HEADING), len(lines))
    entries = parse_entries(lines[:heading])
    paths = parse_paths(lines[heading + 1 :], entries, tracked)
    for entry in entries:
        if Run.CHANGED in entry.runs and entry.name not in paths:
            raise UsageError(f"{TABLE}: {entry.name} is marked `changed`, but has no row below {PATHS_HEADING}")
    return [replace(entry, paths=tuple(paths.get(entry.name, ()))) for entry in entries]


def parse_entries(lines: list[Line]) -> list[Entry]:
    entries: list[Entry] = []
    paragraph = 0
    for line in lines:
        if not line.text.strip():
            paragraph += 1
        if not line.is_row:
            continue
        with line.blamed():
            pieces = parse_row(line.text, paragraph)
            if any(entry.name == pieces[0].name for entry in entries) or pieces[0].name in LISTS:
                raise ValueError(f"a list or an earlier row is named {pieces[0].name} too")
            entries += pieces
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
        raise ValueError("a row belongs to a list, or is marked `changed` and has paths")
    return [replace(entry, piece=piece) for piece in range(1, entry.pieces + 1)]


def parse_paths(lines: list[Line], entries: list[Entry], tracked: list[str]) -> dict[str, list[str]]:
    """The paths of each entry and each group, by name. A further row of the same name adds to them."""
    paths: dict[str, list[str]] = {}
    for line in lines:
        if not line.is_row:
            continue
        with line.blamed():
            name, *words = line.text.split()
            if not name.startswith("@") and not any(entry.name == name for entry in entries):
                raise ValueError(f"no entry is named {name}")
            paths[name] = paths.get(name, []) + resolve_paths(words, paths, tracked)
    return paths


def resolve_paths(words: list[str], above: dict[str, list[str]], tracked: list[str]) -> list[str]:
    """Replaces the groups, and the entries behind `for`, with their paths."""
    names_entries = words[:1] == ["for"]
    paths: list[str] = []
    for word in words[1:] if names_entries else words:
        if names_entries or word.startswith("@"):
            if word not in above:
                raise ValueError(f"no row above gives the paths of {word}")
            paths += above[word]
        elif matches_any(word, tracked):
            paths.append(word)
        else:
            raise ValueError(f"{word} matches no tracked file; the path of a folder ends with a slash")
    if not paths:
        raise ValueError("a row has at least one path")
    return paths


def matches_any(path: str, files: list[str]) -> bool:
    """A path is a folder with its slash, a file, or a pattern whose * matches slashes too."""
    return bool(fnmatch.filter(files, f"{path}*" if path.endswith("/") else path))


def named(table: list[Entry], names: list[str]) -> list[Entry]:
    """These entries, one after the other."""
    for name in names:
        if not any(entry.is_named(name) for entry in table):
            raise UsageError(f"no entry is named {name}; {TABLE} has the names")
    return [replace(entry, runs=entry.runs - {Run.BEHIND}) for entry in table if any(map(entry.is_named, names))]
