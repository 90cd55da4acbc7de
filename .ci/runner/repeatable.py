"""Reads `.ci/repeatable`, which says whether a Rust test that failed may run a second time."""

from __future__ import annotations

import re
from dataclasses import dataclass
from fnmatch import fnmatchcase

from .table import UsageError, lines_of, matches
from .tally import FailedTest

RULES = ".ci/repeatable"
PANIC_FILE = re.compile(r" panicked at (\S+?):\d+:\d+")


@dataclass(frozen=True)
class RepeatRules:
    """The patterns of each kind of line."""

    once: list[str]
    never: list[str]
    judge: list[str]

    def allow(self, test: FailedTest) -> bool:
        name = f"{test.program}::{test.name}"
        if any(fnmatchcase(name, pattern) for pattern in self.never):
            return False
        if any(matches(pattern, file) for file in PANIC_FILE.findall(test.output) for pattern in self.judge):
            return False
        return any(fnmatchcase(name, pattern) for pattern in self.once)


def parse_rules(text: str) -> RepeatRules:
    patterns: dict[str, list[str]] = {"once": [], "never": [], "judge": []}
    for number, line in lines_of(text):
        words = line.split()
        if len(words) != 2 or words[0] not in patterns:
            raise UsageError(f"{RULES}:{number}: a line is `once`, `never` or `judge`, and one pattern")
        patterns[words[0]].append(words[1])
    return RepeatRules(**patterns)
