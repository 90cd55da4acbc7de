"""Asks git about the checkout."""

from __future__ import annotations

import subprocess

from .table import TABLE, Entry, UsageError, parse_table


def git(*arguments: str) -> str:
    done = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise UsageError(f"git {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout


def commit_of(name: str) -> str:
    try:
        return git("rev-parse", "--verify", "--end-of-options", f"{name}^{{commit}}").strip()
    except UsageError as error:
        raise UsageError(f"{name} names no commit of this checkout ({error})") from error


def changed_since(commit: str) -> list[str]:
    """Every path that differs from the commit, committed or not. A renamed file counts under both names."""
    tracked = git("diff", "--name-only", "--no-renames", "-z", commit, "--")
    untracked = git("ls-files", "--others", "--exclude-standard", "-z")
    return [path for path in (tracked + untracked).split("\0") if path]


def table_at(commit: str) -> list[Entry]:
    """The entries of an earlier commit; none if its table is missing or has another form."""
    try:
        return parse_table(git("show", f"{commit}:{TABLE}"))
    except UsageError:
        return []
