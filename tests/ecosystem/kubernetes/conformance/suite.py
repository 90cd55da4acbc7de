"""Runs the conformance tests on one cluster, and reads Ginkgo's report."""

import json
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster

# The program also contains tests of nodes, storage and the network.
GROUPS = ("sig-api-machinery", "sig-apps")
# Ginkgo runs the tests that are marked as serial afterwards, one by one.
PROCESSES = 6


@dataclass
class Outcome:
    state: str
    seconds: float
    message: str

    @property
    def passed(self) -> bool:
        return self.state == "passed"


@dataclass
class Report:
    outcomes: dict[str, Outcome]
    excluded: list[str]
    # Failures outside any test.
    incidents: list[str]


def group_of(test: str) -> str:
    return test.partition(" ")[0].strip("[]")


def exclusions() -> str:
    lines = Path(__file__).with_name("excluded").read_text().splitlines()
    return "|".join(line for line in lines if line and not line.startswith("#"))


def run_suite(cluster: Cluster, focus: str) -> Report:
    command = [
        "ginkgo",
        f"--procs={PROCESSES}",
        # Both stores get the tests in the same order.
        "--seed=1",
        "--timeout=25m",
        "--no-color",
        "--silence-skips",
        f"--label-filter=Conformance && ({' || '.join(GROUPS)})",
        f"--focus={focus}",
        f"--skip={exclusions()}",
        f"--output-dir={cluster.logs}",
        "--json-report=report.json",
        str(shutil.which("e2e.test")),
        "--",
        "--provider=skeleton",
        f"--kubeconfig={cluster.kubeconfig('admin')}",
    ]
    with (cluster.logs / "tests.log").open("w") as log:
        ended = subprocess.run(command, cwd=cluster.work, stdout=log, stderr=log)

    report = read_report(cluster.logs / "report.json", focus)
    if ended.returncode != 0 and all(outcome.passed for outcome in report.outcomes.values()):
        report.incidents.append(f"ginkgo has exited with {ended.returncode}")

    # The tests would not notice the loss of one member.
    report.incidents += [f"{name} has exited" for name in cluster.exited()]
    return report


def read_report(path: Path, focus: str) -> Report:
    """Selects the tests by name again, so that a test that skips itself still has an outcome."""
    report = Report(outcomes={}, excluded=[], incidents=[])
    excluded = re.compile(exclusions())

    for spec in json.loads(path.read_text())[0]["SpecReports"]:
        name = " ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]])
        if group_of(name) not in GROUPS or "[Conformance]" not in name or not re.search(focus, name):
            continue

        if excluded.search(name):
            report.excluded.append(name)
        else:
            message = spec.get("Failure", {}).get("Message", "")
            report.outcomes[name] = Outcome(spec["State"], spec["RunTime"] / 1e9, message)
    return report
