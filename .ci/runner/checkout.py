"""Remembers which entries have passed on the files of this checkout."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

from .table import Entry, UsageError


def git(*arguments: str, **variables: str) -> str:
    done = subprocess.run(["git", *arguments], capture_output=True, text=True, env=os.environ | variables, check=False)
    if done.returncode != 0:
        raise UsageError(f"git {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout.strip()


def current_tree() -> str:
    """The hash of all files that git does not ignore, committed or not."""
    with tempfile.TemporaryDirectory() as folder:
        git("add", "--all", GIT_INDEX_FILE=f"{folder}/index")
        return git("write-tree", GIT_INDEX_FILE=f"{folder}/index")


class PassedEntries:
    """A file with the entries whose latest run on one tree has passed."""

    def __init__(self, logs: Path) -> None:
        self.tree = current_tree()
        self.file = logs / f"passed-{self.tree}"
        self.names = set(self.file.read_text().split()) if self.file.exists() else set()

    def has(self, entry: Entry) -> bool:
        return entry.full_name in self.names

    def record(self, entry: Entry, problem: str) -> None:
        self.names.discard(entry.full_name)
        # After an edit during the run, the entry has judged other files.
        if not problem and current_tree() == self.tree:
            self.names.add(entry.full_name)
        self.file.write_text("\n".join(sorted(self.names)))
