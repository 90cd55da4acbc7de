"""Names each test that neither `full` nor `changed` can run.

A Rust test needs an entry of the size long, because a test that skips itself fails only there.
An ignored test named `known_fault_*` shows a fault, and needs none.
"""

import re
import shlex
import sys
from itertools import pairwise
from pathlib import Path

from .checkout import read_table
from .programs import Program, build_programs
from .table import LISTS, Entry


def cargo_tests(entry: Entry) -> list[list[str]]:
    """The arguments of each `cargo test` in the entry's command, or in the script that it ends with."""
    text = entry.command.split("&& ")[-1]
    script, _, arguments = text.partition(" ")
    if Path(script).is_file():
        text = re.sub(r'"\$\{@:-(.*?)\}"', lambda found: arguments or found[1], Path(script).read_text())
    text = text.replace("\\\n", " ")
    calls = [shlex.split(found) for found in re.findall(r"^[^#\n]*?cargo test (.*)", text, re.MULTILINE)]
    return [call for call in calls if not {"--no-run", "--features", "--package"} & set(call)]


def tests_run_by(call: list[str], program: Program) -> set[str]:
    split = call.index("--") if "--" in call else len(call)
    cargo = call[:split]
    by_kind = {"lib": "--lib", "example": "--examples"}.get(program.kind) in cargo
    if not by_kind and (f"--{program.kind}", program.name) not in pairwise(cargo):
        return set()

    filters = [word for flag, word in pairwise(cargo) if word[0] != "-" and flag not in ("--test", "--example")]
    tests = set(program.tests(*filters, *call[split + 1 :]))
    if not {"--ignored", "--include-ignored"} & set(call):
        tests -= set(program.tests("--ignored"))
    return tests


def unlisted_rust_tests(entries: list[Entry]) -> list[str]:
    calls = [call for entry in entries if entry.size == "long" for call in cargo_tests(entry)]
    unlisted: list[str] = []
    for program in build_programs():
        tests = set(program.tests()).difference(*(tests_run_by(call, program) for call in calls))
        tests -= set(program.tests("--ignored", "known_fault_"))
        unlisted += [f"{program.name}::{test}" for test in sorted(tests)]
    return unlisted


def unlisted_suites(entries: list[Entry]) -> list[str]:
    """Scripts, the judges beside etcd, and the features that switch tests on."""
    commands = "".join(f"{entry.command} \n" for entry in entries)
    suites = [f"{script} " for script in Path("tests").rglob("run")]
    mains = Path("tests/ecosystem/etcd").glob("*/main.go")
    judges = [main.parent for main in mains if not main.with_name("run").exists()]
    suites += [f"tests/ecosystem/etcd/run {judge.name} " for judge in judges]
    manifests = "".join(manifest.read_text() for manifest in Path().glob("storage/Cargo.toml"))
    suites += [f"--features {name} " for name in re.findall(r"# For tests:.*\n(\w+) =", manifests)]
    tests = re.sub(r".*cargo clippy.*", "", commands)
    return sorted(suite.strip() for suite in suites if suite not in tests)


def unlisted_kubernetes_checks(entries: list[Entry]) -> list[str]:
    listed: set[str] = set()
    for entry in entries:
        scripts = [Path(word).read_text() for word in entry.command.split() if word == "tests/ecosystem/etcd/kine/run"]
        for names in re.findall(r"--checks ([\w,-]+)", "\n".join([entry.command, *scripts])):
            listed.update(names.split(","))
    checks = [
        name
        for file in Path().glob("tests/ecosystem/kubernetes/checks.go")
        for name in re.findall(r'\{name: "(.*?)"', file.read_text())
    ]
    return [f"kubernetes-check-{name}" for name in checks if name not in listed]


if __name__ == "__main__":
    listed = [entry for entry in read_table() if entry.runs & (LISTS["full"] | LISTS["changed"])]
    names = unlisted_rust_tests(listed) + unlisted_suites(listed) + unlisted_kubernetes_checks(listed)
    for name in names:
        print(f"{name} is in no entry that must run it")
    sys.exit(1 if names else 0)
