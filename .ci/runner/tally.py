"""Reads what tests print: how many passed, and which failed or were skipped."""

import re
from dataclasses import dataclass, field

# Cargo prints this line before each test program. The other judges print only the result line.
PROGRAM = re.compile(r"^ +(?:Running .*\(.*/(\w+)-[0-9a-f]+\)|Doc-tests \w+)$", re.MULTILINE)
RESULT = re.compile(r"^test result: .*?(\d+) passed; (\d+) failed;", re.MULTILINE)
FAILED_NAMES = re.compile(r"^failures:\n((?:    \S.*\n)+)\ntest result: ", re.MULTILINE)
# It may land in the middle of another thread's line.
SKIPPED = re.compile(r"SKIPPED (\S+: .*)")
# A frame of a backtrace, unless it names a line of ours. Dozens of them would push the message out of sight.
FOREIGN_FRAME = re.compile(r"^(?: +\d+: .*| +at /.*|stack backtrace:)\n", re.MULTILINE)
TELLING_LINE = re.compile(r"^FAILED|FAILED$|^error")
EXCERPT_LINES = 12
EXCERPT_COLUMNS = 240


@dataclass(frozen=True)
class FailedTest:
    program: str
    name: str
    output: str


@dataclass
class Tally:
    passed: int = 0
    failed: int = 0
    skipped: list[str] = field(default_factory=list)
    failed_tests: list[FailedTest] = field(default_factory=list)
    # Programs that ended without a result line, for example by a signal.
    unfinished: list[FailedTest] = field(default_factory=list)


def count_tests(output: str) -> Tally:
    tally = Tally()
    before_programs, *sections = PROGRAM.split(output)
    add_results(tally, before_programs)
    for name, text in zip(sections[::2], sections[1::2], strict=True):
        add_program(tally, name or "documentation", text)
    return tally


def add_results(tally: Tally, text: str) -> None:
    for passed, failed in RESULT.findall(text):
        tally.passed += int(passed)
        tally.failed += int(failed)
    tally.skipped += SKIPPED.findall(text)


def add_program(tally: Tally, program: str, text: str) -> None:
    add_results(tally, text)
    if not RESULT.search(text):
        tally.unfinished.append(FailedTest(program, "did not finish", text))
        return
    # Rust's harness takes a test that returns early for one that passed.
    tally.passed -= len(SKIPPED.findall(text))
    for names in FAILED_NAMES.findall(text):
        for name in (line.strip() for line in names.splitlines()):
            tally.failed_tests.append(FailedTest(program, name, output_of_test(name, text)))


def output_of_test(name: str, text: str) -> str:
    after_heading = text.partition(f"---- {name} stdout ----\n")[2]
    output = re.split(r"^(?:---- .* stdout ----|failures:)$", after_heading, flags=re.MULTILINE)[0]
    return FOREIGN_FRAME.sub("", output).strip()


def excerpt(output: str) -> list[str]:
    """A few lines that tell most about a failure."""
    tally = count_tests(output)
    failed_tests = tally.unfinished + tally.failed_tests
    lines: list[str] = []
    for test in failed_tests:
        lines.append(f"{test.program} {test.name}")
        lines += telling_lines(test.output, re.compile(" panicked at |overflowed|has been running|^error"))[:3]
    if not failed_tests:
        lines = telling_lines(output, TELLING_LINE)
    return [line[:EXCERPT_COLUMNS] for line in lines[:EXCERPT_LINES]]


def telling_lines(text: str, pattern: re.Pattern[str]) -> list[str]:
    """Each line that matches, with the two after it. A command that hangs has none, and is told by its last lines."""
    lines = [line for line in text.splitlines() if line.strip()]
    matching = [number for number, line in enumerate(lines) if pattern.search(line)]
    wanted = sorted({number + offset for number in matching for offset in range(3)})
    return [lines[number] for number in wanted if number < len(lines)] or lines[-EXCERPT_LINES:]
