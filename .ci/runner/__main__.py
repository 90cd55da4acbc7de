"""Runs the entries of .ci/entries. docs/develop/testing.md explains them.

  .ci/run                the gate: it decides whether a change lands
  .ci/run quick          text checks, lints and the quick unit tests
  .ci/run due COMMIT     the long entries whose paths changed since COMMIT
  .ci/run full           the fixed entries of the gate, and every long entry
  .ci/run soak           the searches for lost and wrong data, at their largest size
  .ci/run NAME...        the entries with these names
  .ci/run hunt NAME N    a test or an entry, N times, beside two busy loops

  --list                 prints the entries, and runs nothing
  --fail-fast            stops after the first entry that fails

The seed comes from the commit; full, soak and hunt take it from the clock.
STERNPOST_TEST_SEED replaces it everywhere but in the gate.
Other variables, such as STERNPOST_BINARY, reach only named entries and hunts.
"""

from __future__ import annotations

import math
import os
import signal
import sys
import time
from pathlib import Path

from . import checkout, selection
from .hunt import find_quarry, hunt
from .processes import Launcher
from .repeatable import RULES, parse_rules
from .report import say
from .schedule import run_entries
from .table import TABLE, Entry, Run, UsageError, parse_table
from .verdicts import Judge

# The gate is killed after 90 minutes. It ends before that, so that it can say what was slow.
GATE_LIMIT_S = 5200
SEED_BITS = 48
SEEDS = 1 << SEED_BITS
MODES = ("quick", "due", "full", "soak")
OPTIONS = ("--list", "--fail-fast")


def choose(table: list[Entry], words: list[str]) -> list[Entry]:
    first = selection.marked(table, Run.FIRST)
    match words:
        case []:
            drawn = selection.drawn(table, checkout.commit_of("HEAD"))
            return selection.marked(table, Run.FIRST, Run.GATE) + drawn
        case ["quick"]:
            return selection.one_by_one(selection.marked(table, Run.QUICK))
        case ["full"]:
            return selection.marked(table, Run.FIRST, Run.GATE, Run.LONG)
        case ["soak"]:
            return selection.marked(table, Run.FIRST, Run.SOAK)
        case ["due", name]:
            commit = checkout.commit_of(name)
            due = selection.due(table, checkout.changed_since(commit), checkout.table_at(commit))
            return first + due if due else []
        case ["due", *_]:
            raise UsageError("due takes one commit: the last one before your changes, such as origin/main")
        case ["quick" | "full" | "soak" as mode, *_]:
            raise UsageError(f"{mode} takes no further word")
        case _:
            return selection.one_by_one(selection.named(table, words))


def given_seed() -> int | None:
    text = os.environ.get("STERNPOST_TEST_SEED")
    if not text:
        return None
    if not text.isdecimal() or int(text) >= SEEDS:
        raise UsageError(f"STERNPOST_TEST_SEED is a number below 2^{SEED_BITS}, not {text}")
    return int(text)


def clock_seed() -> int:
    return time.time_ns() // 1000 % SEEDS


def seed_for(words: list[str]) -> int:
    given = given_seed() if words else None
    if given is not None:
        return given
    if words in (["full"], ["soak"]):
        return clock_seed()
    return int(checkout.commit_of("HEAD")[: SEED_BITS // 4], 16)


def make_judge(seed: int, deadline: float = math.inf) -> Judge:
    logs = Path(os.environ.get("CARGO_TARGET_DIR", "target")) / "ci"
    return Judge(Launcher(logs), parse_rules(Path(RULES).read_text()), seed, deadline)


def start_hunt(table: list[Entry], words: list[str]) -> bool:
    if len(words) != 2 or not words[1].isdecimal() or int(words[1]) == 0:
        raise UsageError("hunt takes the name of a test or an entry, and how often to run it")
    times = int(words[1])
    given = given_seed()
    first = clock_seed()
    # Tests count up from their seed, so neighbouring seeds would repeat most of the work.
    seeds = [(first + number * 1_000_003) % SEEDS if given is None else given for number in range(times)]
    return hunt(make_judge(first), find_quarry(table, words[0]), seeds)


def forget_the_callers_settings() -> None:
    """Makes the run judge this checkout and nothing else, whatever the shell has exported."""
    for name in list(os.environ):
        if name.startswith(("STERNPOST_", "ETCD_", "ETCDCTL_", "KUBE_")):
            del os.environ[name]


def main(arguments: list[str]) -> bool:
    if "--help" in arguments or "-h" in arguments:
        print(__doc__, end="")
        return True
    words = [argument for argument in arguments if argument not in OPTIONS]
    for word in words:
        if word.startswith("-"):
            raise UsageError(f"there is no option {word}; see .ci/run --help")
    table = parse_table(Path(TABLE).read_text())
    if words[:1] == ["hunt"]:
        if words != arguments:
            raise UsageError("hunt takes no option")
        return start_hunt(table, words[1:])
    entries = choose(table, words)
    if not entries:
        say("no entry is due")
        return True
    if "--list" in arguments:
        say(*(f"{entry.full_name:<22} {entry.command}" for entry in entries))
        return True
    judge = make_judge(seed_for(words), deadline=math.inf if words else time.monotonic() + GATE_LIMIT_S)
    if not words or words[0] in MODES:
        forget_the_callers_settings()
    return run_entries(judge, entries, fail_fast="--fail-fast" in arguments)


if __name__ == "__main__":
    # A shell starts a background job with SIGINT and SIGQUIT ignored, and the entries would inherit that. A handler is
    # not inherited, so the judges can still interrupt their programs.
    for ending_signal in (signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending_signal, signal.default_int_handler)
    try:
        sys.exit(0 if main(sys.argv[1:]) else 1)
    except (UsageError, OSError) as error:
        print(f".ci/run: {error}", file=sys.stderr)
        sys.exit(2)
    except KeyboardInterrupt:
        print(".ci/run: interrupted", file=sys.stderr)
        sys.exit(130)
