"""Reads `.ci/repeatable`, which lists the Rust tests that may run a second time after a failure."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase

from .table import lines_of
from .tally import FailedTest

RULES = ".ci/repeatable"


@dataclass(frozen=True)
class RepeatRules:
    patterns: list[str]

    def allow(self, test: FailedTest) -> bool:
        return any(fnmatchcase(f"{test.program}::{test.name}", pattern) for pattern in self.patterns)


def parse_rules(text: str) -> RepeatRules:
    return RepeatRules([line.strip() for _, line in lines_of(text)])
