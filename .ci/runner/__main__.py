"""Runs the entries of .ci/entries. docs/develop/testing.md explains them.

  .ci/run                  the gate: it decides whether a change lands
  .ci/run extended         the suites that judge data
  .ci/run full             the gate, `extended` and all else that would stop a release
  .ci/run changed COMMIT   the further entries whose paths have changed since COMMIT, committed or not
  .ci/run quick            text checks, lints and the quick unit tests
  .ci/run soak             the searches for lost and wrong data, at their largest size
  .ci/run NAME...          the entries with these names
  .ci/run hunt NAME N      a test or an entry, N times, beside two busy loops

  --list                   prints the entries, and runs nothing
  --fail-fast              runs one entry at a time, and stops after the first that fails

full and changed leave out what has passed on this tree.
The seed comes from the commit; extended, full, changed, soak and hunt take it from the clock.
STERNPOST_TEST_SEED replaces it everywhere but in the gate.
Other variables, such as STERNPOST_BINARY, reach only named entries and hunts.
"""

import math
import os
import signal
import sys
import time
from pathlib import Path

from .checkout import PassedEntries, changed_files, git, read_table
from .hunt import find_quarry, hunt
from .processes import Launcher
from .report import say
from .schedule import run_entries
from .table import LISTS, Entry, Run, UsageError, named
from .verdicts import Judge

# The gate is killed after 90 minutes. It ends before that, so that it can say what was slow.
GATE_LIMIT_S = 5200
SEED_BITS = 48
SEEDS = 1 << SEED_BITS
OPTIONS = ("--list", "--fail-fast")
LOGS = Path(os.environ.get("CARGO_TARGET_DIR", "target")) / "ci"


def choose(table: list[Entry], words: list[str]) -> list[Entry]:
    if words[0] not in LISTS:
        return named(table, words)
    if words[0] == "changed":
        return choose_changed(table, words[1:])
    if len(words) > 1:
        raise UsageError(f"{words[0]} takes no further word")
    return [entry for entry in table if entry.runs & LISTS[words[0]]]


def choose_changed(table: list[Entry], words: list[str]) -> list[Entry]:
    if len(words) != 1:
        raise UsageError("changed takes one commit, such as HEAD or that of the last release")
    files = changed_files(words[0])
    concerned = [entry for entry in table if entry.is_concerned_by(files)]
    print(f"== {len(files)} changed files concern {len(concerned)} entries", file=sys.stderr)
    if not concerned:
        return []
    return [entry for entry in table if Run.FIRST in entry.runs or entry in concerned]


def given_seed() -> int | None:
    text = os.environ.get("STERNPOST_TEST_SEED")
    if not text:
        return None
    if not text.isdecimal() or int(text) >= SEEDS:
        raise UsageError(f"STERNPOST_TEST_SEED is a number below 2^{SEED_BITS}, not {text}")
    return int(text)


def clock_seed() -> int:
    return time.time_ns() // 1000 % SEEDS


def seed_for(name: str) -> int:
    given = None if name == "gate" else given_seed()
    if given is not None:
        return given
    if name in ("extended", "full", "changed", "soak"):
        return clock_seed()
    return int(git("rev-parse", "HEAD")[: SEED_BITS // 4], 16)


def start_hunt(table: list[Entry], words: list[str]) -> bool:
    if len(words) != 2 or not words[1].isdecimal() or int(words[1]) == 0:
        raise UsageError("hunt takes the name of a test or an entry, and how often to run it")
    times = int(words[1])
    given = given_seed()
    first = clock_seed()
    # Tests count up from their seed, so neighbouring seeds would repeat most of the work.
    seeds = [(first + number * 1_000_003) % SEEDS if given is None else given for number in range(times)]
    if hunt(Judge(Launcher(LOGS), first), find_quarry(table, words[0]), seeds):
        return True
    PassedEntries(LOGS, judges_this_tree=False).forget(table)
    return False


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
    table = read_table()
    if words[:1] == ["hunt"]:
        if words != arguments:
            raise UsageError("hunt takes no option")
        return start_hunt(table, words[1:])

    words = words or ["gate"]
    entries = choose(table, words)
    passed = PassedEntries(LOGS, judges_this_tree=words[0] in LISTS)
    if words[0] in ("full", "changed"):
        left = [entry for entry in entries if Run.FIRST in entry.runs or not passed.has(entry)]
        print(f"== {len(entries) - len(left)} entries have passed on this tree: {passed.file}", file=sys.stderr)
        entries = left
    if "--list" in arguments:
        say(*(f"{entry.full_name:<22} {entry.command}" for entry in entries))
        return True

    deadline = time.monotonic() + GATE_LIMIT_S if words == ["gate"] else math.inf
    judge = Judge(Launcher(LOGS), seed_for(words[0]), deadline)
    if words[0] in LISTS:
        forget_the_callers_settings()
    if Run.FIRST in LISTS.get(words[0], ()):
        # The list builds the server first, so .ci/build need not wait for cargo's lock.
        os.environ["STERNPOST_BUILT"] = "1"
    return run_entries(judge, entries, passed, fail_fast="--fail-fast" in arguments)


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
