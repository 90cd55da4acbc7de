"""Asks git for the files of this checkout, and remembers which entries have passed on them."""

import os
import subprocess
import tempfile
from pathlib import Path

from .table import TABLE, Entry, UsageError, parse_table


def git(*arguments: str, **variables: str) -> str:
    done = subprocess.run(
        ["git", *arguments], capture_output=True, errors="surrogateescape", env=os.environ | variables, check=False
    )
    if done.returncode != 0:
        raise UsageError(f"git {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout.strip()


def git_files(command: str, *arguments: str) -> list[str]:
    return [file for file in git(command, "-z", *arguments).split("\0") if file]


def read_table() -> list[Entry]:
    return parse_table(Path(TABLE).read_text(), git_files("ls-files"))


def changed_files(commit: str) -> list[str]:
    """The files that differ from the commit, committed or not. A moved file counts under both names."""
    try:
        tree = git("rev-parse", "--verify", f"{commit}^{{tree}}")
    except UsageError as error:
        raise UsageError(f"git knows no commit {commit}") from error
    untracked = git_files("ls-files", "--others", "--exclude-standard")
    return git_files("diff", "--name-only", "--no-renames", tree, "--") + untracked


def current_tree() -> str:
    """The hash of all files that git does not ignore, committed or not."""
    with tempfile.TemporaryDirectory() as folder:
        git("add", "--all", GIT_INDEX_FILE=f"{folder}/index")
        return git("write-tree", GIT_INDEX_FILE=f"{folder}/index")


class PassedEntries:
    """A file with the entries whose latest run on one tree has passed."""

    def __init__(self, logs: Path, *, judges_this_tree: bool) -> None:
        self.tree = current_tree()
        self.file = logs / f"passed-{self.tree}"
        self.names = set(self.file.read_text().split()) if self.file.exists() else set()
        # A named entry may judge another program, so its pass does not count.
        self.judges_this_tree = judges_this_tree

    def has(self, entry: Entry) -> bool:
        return entry.full_name in self.names

    def forget(self, entries: list[Entry]) -> None:
        """Call it before they start, so that an interrupt cannot hide a failure."""
        self.names -= {entry.full_name for entry in entries}
        self.file.write_text("\n".join(sorted(self.names)))

    def add(self, entry: Entry) -> None:
        # After an edit during the run, the entry has judged other files.
        if self.judges_this_tree and current_tree() == self.tree:
            self.names.add(entry.full_name)
            self.file.write_text("\n".join(sorted(self.names)))
