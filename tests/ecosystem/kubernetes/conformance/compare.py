"""Runs the suite on both stores at once, and prints each test's two results: compare.py SCRATCH LOGS REGEX.

Each test must pass on Sternpost. The result on etcd shows whether a failure is due to the store or to the set-up.
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from control_plane import SERVER, run
from suite import GROUPS, Report, group_of, run_suite

from cluster import Cluster

MESSAGE_CHARACTERS = 600


def print_outcomes(reports: dict[str, Report]) -> None:
    print(*(f"{store:13}" for store in reports), "test", sep="  ")
    for name in sorted(reports["Sternpost"].outcomes):
        outcomes = {store: report.outcomes[name] for store, report in reports.items()}
        print(*(f"{outcome.state:7} {outcome.seconds:3.0f} s" for outcome in outcomes.values()), name, sep="  ")

        for store, outcome in outcomes.items():
            if not outcome.passed:
                print(f"    on {store}: {outcome.message[:MESSAGE_CHARACTERS]}")


def print_summary(store: str, report: Report) -> None:
    for group in GROUPS:
        results = [outcome.passed for name, outcome in report.outcomes.items() if group_of(name) == group]
        excluded = sum(group_of(name) == group for name in report.excluded)
        print(f"{store}, {group}: {sum(results)} of {len(results)} pass; {excluded} more need a real kubelet")

    for incident in report.incidents:
        print(f"{store}: {incident}")


def main(scratch: Path, logs: Path, focus: str) -> int:
    print(f"{run('kube-apiserver', '--version').strip()}; the logs are in {logs}", flush=True)
    run("ip", "link", "set", "lo", "up")
    clusters = {
        "Sternpost": Cluster(SERVER, 6440, scratch / "sternpost", logs / "sternpost"),
        "etcd": Cluster("etcd", 6450, scratch / "etcd", logs / "etcd"),
    }

    with ThreadPoolExecutor() as pool:
        runs = {store: pool.submit(run_suite, cluster, focus) for store, cluster in clusters.items()}
    reports = {store: finished.result() for store, finished in runs.items()}

    print_outcomes(reports)
    for store, report in reports.items():
        print_summary(store, report)

    ours = reports["Sternpost"]
    passed = sum(outcome.passed for outcome in ours.outcomes.values())
    failed = len(ours.outcomes) - passed + len(ours.incidents)
    succeeded = passed > 0 and failed == 0
    print(f"test result: {'ok' if succeeded else 'FAILED'}. {passed} passed; {failed} failed;")
    return 0 if succeeded else 1


sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]))
