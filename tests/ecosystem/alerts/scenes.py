"""Puts real servers into good and bad states, and asks promtool which alerts fire if a state lasts 40 minutes.

A server's page counts as one minute: its counters grow by the same amount each minute, and its gauges stay.
strace sets the duration of every sync, so the speed of this machine's disk decides nothing.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import dashboard

BINARY, *RULES = sys.argv[1:]
MINUTES = 40
MB = 1_000_000
USED = "etcd_mvcc_db_total_size_in_use_in_bytes"
TRIPS = "etcd_network_peer_round_trip_time_seconds"
results = []


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    return bytes([number << 3 | 2]) + varint(len(value)) + value


def curl(*arguments, body=b""):
    return subprocess.run(["curl", "-s", "--noproxy", "*", *arguments], input=body, capture_output=True).stdout.decode(
        "latin-1"
    )


def until(condition):
    deadline = time.monotonic() + 60
    while not (found := condition()):
        assert time.monotonic() < deadline, "a condition did not come true"
        time.sleep(0.05)
    return found


class Server:
    """A server in a temporary directory. Its syncs are skipped, and take `delay_ms` instead."""

    def __init__(self, *flags, delay_ms=0):
        self.directory = tempfile.TemporaryDirectory()
        self.log = Path(self.directory.name, "log")
        inject = "inject=fdatasync:retval=0" + (f":delay_enter={delay_ms}ms" if delay_ms else "")
        command = ["strace", "-f", "--seccomp-bpf", "-o", os.devnull, "-e", "trace=fdatasync", "-e", inject]
        command += [BINARY, f"--data-dir={self.directory.name}/data", "--listen-client-urls=http://127.0.0.1:0", *flags]
        self.process = subprocess.Popen(command, stderr=self.log.open("w"), start_new_session=True)

    def __enter__(self):
        try:
            self.url = self.line(r"listening address=(\S+) ")[1]
        except BaseException:
            self.__exit__(True)
            raise
        return self

    def __exit__(self, failed, *_):
        if failed:
            print(self.log.read_text())
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.directory.cleanup()

    def line(self, pattern):
        return until(lambda: re.search(pattern, self.log.read_text()))

    def call(self, method, message, *options):
        """True if the call succeeded."""
        options += ("-i", "--http2-prior-knowledge", "-H", "content-type: application/grpc", "--data-binary", "@-")
        return "grpc-status: 0" in curl(
            *options, f"{self.url}/etcdserverpb.{method}", body=len(message).to_bytes(5, "big") + message
        )

    def put(self, key, size):
        return self.call("KV/Put", field(1, str(key).encode()) + field(2, os.urandom(size)))

    def compact(self):
        revision = int(self.page()["etcd_debugging_mvcc_current_revision"])
        assert self.call("KV/Compact", b"\x08" + varint(revision) + b"\x10\x01")

    def page(self):
        lines = [line.rsplit(" ", 1) for line in curl(f"{self.url}/metrics").splitlines() if not line.startswith("#")]
        return {"up": 1} | {name: float(value) for name, value in lines}


def expect(scene, page, alerts, growth=None):
    """Exactly `alerts` fire. `growth` gives the change per minute of gauges."""
    series = []
    for sample, value in page.items():
        name, _, labels = sample.rstrip("}").partition("{")
        repeats = name.endswith(("_bucket", "_handled_total", "_failed_total"))
        step = (growth or {}).get(sample) or (growth or {}).get(name, value if repeats else 0)
        series.append(
            {"series": f'{name}{{job="etcd",instance="a",{labels}}}', "values": f"{value:f}{step:+f}x{MINUTES}"}
        )
    firing = {
        "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
    }
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(
            {"rule_files": RULES, "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [firing]}]},
            file,
        )
        file.flush()
        run = subprocess.run(["promtool", "test", "rules", file.name], capture_output=True, text=True)
    results.append(run.returncode == 0)
    print(
        f"{scene}: {', '.join(alerts) or 'silent'} ...",
        "ok" if results[-1] else f"FAILED\n{run.stdout}{run.stderr}",
        flush=True,
    )


def filling():
    quota = 16 * MB
    with Server(f"--quota-backend-bytes={quota}") as server:
        empty = server.page()
        expect("new", empty, [])
        # The client of this watch leaves without a word.
        server.call("Watch/Watch", field(1, field(1, b"a")), "--max-time", "0.2")
        assert server.put("first", MB // 4)
        size = "etcd_mvcc_db_total_size_in_bytes"
        expect("growing", empty, ["etcdExcessiveDatabaseGrowth"], {size: server.page()[size] - empty[size]})
        assert all(server.put(key, MB) for key in range(9)) and server.call("Maintenance/Defragment", b"")
        # The new values fill the WAL, and the database file keeps its size.
        for key in range(9):
            assert server.put(key, MB)
            server.compact()
        page = server.page()
        assert page["sternpost_base_bytes"] + page["sternpost_log_bytes"] > quota > page[USED] / 0.9
        expect("files above the quota, data below", page, [])
        while server.page()[USED] < 0.96 * quota:
            assert server.put("more", MB // 10)
        expect("almost full", server.page(), ["etcdDatabaseQuotaLowSpace", "SternpostDataNearLimit"])


def keeping_history():
    quota = 16 * MB
    with Server(f"--quota-backend-bytes={quota}", "--history-retention=24h", "--history-max-bytes=1GiB") as server:
        while server.page()[USED] < 0.92 * quota:
            assert server.put("busy", MB // 10)
        expect("full of revisions", server.page(), ["SternpostDataNearLimit"])
        server.compact()
        until(lambda: server.page()["sternpost_history_kept_bytes"] > 0.8 * quota)
        page = server.page()
        assert page[USED] > 0.9 * quota
        expect("full of kept history", page, [])


def fragmenting():
    flags = "--quota-backend-bytes=-1", "--shrink-interval=0", "--history-retention=0"
    with Server(*flags, "--recent-bytes=16000000") as server:
        assert all(server.put(key % 75, 3 * MB // 2) for key in range(220))
        server.compact()
        until(lambda: server.page()[USED] < 150 * MB)
        expect("values in the log, compacted", server.page(), [])
    # No flush has 4 MiB of values in a segment, so all are copied into the database file.
    with Server(*flags, "--recent-bytes=4000000", "--segment-bytes=33554432") as server:
        assert all(server.put(key % 75, 3 * MB // 2) for key in range(220))
        page = server.page()
        assert page["sternpost_flush_duration_seconds_count"] > 0
        commits, syncs = "etcd_disk_backend_commit_duration_seconds_sum", "etcd_disk_wal_fsync_duration_seconds_sum"
        assert page[commits] == page[syncs], "a flush, however long, is no slow commit"
        expect("flushing, without a quota", page, [])
        server.compact()
        until(lambda: server.page()[USED] < 150 * MB)
        expect("compacted and never rewritten", server.page(), ["etcdDatabaseHighFragmentationRatio"])
        assert server.call("Maintenance/Defragment", b"")
        expect("rewritten", server.page(), [])
        assert not any(server.put("too large", 3 * MB) for _ in range(5))
        expect("refusing requests", server.page(), ["etcdHighNumberOfFailedGRPCRequests"])


def corrupt():
    with Server() as server:
        # ACTIVATE for member 1, with the alarm CORRUPT.
        assert server.call("Maintenance/Alarm", b"\x08\x01\x10\x01\x18\x02")
        expect("corrupt", server.page(), ["SternpostCorrupt"])


def slow_disk():
    with Server("--metrics=extensive", delay_ms=1100) as server:
        server.line(r"(?s)sternpost starts.*opening the data directory.*recovered.*listening")
        assert server.put("a", 1)
        server.line("slow fsync of the log")
        server.line("request took too long")
        expect(
            "slow disk", server.page(), ["etcdHighFsyncDurations", "etcdHighCommitDurations", "etcdGRPCRequestsSlow"]
        )


def free_url():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"http://127.0.0.1:{probe.getsockname()[1]}"


def members():
    urls = {name: free_url() for name in "abc"}
    everybody = "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in urls.items())

    def member(name):
        own = f"--listen-peer-urls={urls[name]}", f"--initial-advertise-peer-urls={urls[name]}"
        return Server(f"--name={name}", everybody, *own)

    def of_members(server):
        """The page without the round trips and calls, whose durations and retries depend on this machine."""
        return {name: value for name, value in server.page().items() if not name.startswith(("grpc_", TRIPS))}

    def active_peers(server):
        return sum(value for name, value in server.page().items() if name.startswith("etcd_network_active_peers"))

    with ExitStack() as running:
        # Entering waits for a majority, so the first server is only registered for its end.
        running.push(member("b"))
        first = running.enter_context(member("a"))
        with member("c"):
            until(lambda: active_peers(first) == 2 and first.page()["etcd_server_has_leader"])
            assert any(name.startswith(TRIPS + "_count") and count for name, count in first.page().items())
            sound = of_members(first)
        expect("three members", sound, [])
        until(lambda: active_peers(first) == 1 and first.page()["etcd_server_has_leader"])
        expect("a member is down", of_members(first), ["SternpostMemberDown"])
    # These states do not last by themselves, so their gauges are set on the page of a real member.
    for gauge, value, alert in [
        ("sternpost_member_behind_frames", 5000, "SternpostMemberBehind"),
        ("sternpost_member_copying", 1, "SternpostMemberCopying"),
        ("sternpost_member_differs", 1, "SternpostMemberDiffers"),
        ("sternpost_member_diverged_folders", 1, "SternpostMemberDiverged"),
        ("sternpost_member_stalled", 1, "SternpostMemberStalled"),
        ("sternpost_member_clock_offset_seconds", -60, "SternpostMemberClockOff"),
    ]:
        assert gauge in sound
        expect(f"{gauge} at {value}", sound | {gauge: value}, [alert])


def backing_up():
    with (
        tempfile.TemporaryDirectory() as bucket,
        Server(f"--backup-to=file://{bucket}", "--backup-unencrypted") as server,
    ):
        server.line("wrote a full backup")
        page = server.page()
        shutil.copytree(f"{server.directory.name}/data", f"{bucket}/copy")
        with Server(f"--data-dir={bucket}/copy") as without:
            expect("the backup's flag is dropped", without.page(), ["SternpostBackupStopped"])
    expect("backing up", page, [])
    expect("the bucket is away", page, ["SternpostBackupLate"], {"sternpost_backup_lag_seconds": 60})
    failed, done = (f'sternpost_backup_objects_total{{kind="full",result="{result}"}}' for result in ("failed", "done"))
    expect("all fulls fail", page, ["SternpostBackupFullsFail"], {failed: 1})
    expect("some fulls fail", page, [], {failed: 1, done: 1})
    expect(
        "another store claims the prefix", page, ["SternpostBackupConflict"], {"sternpost_backup_prefix_conflict": 1}
    )
    expect("the backup gets holes", page, ["SternpostBackupHole"], {"sternpost_backup_holes_total": 1})


def replicating():
    """A second server stands in for etcd. It goes back by starting on an old copy of its directory."""
    url = free_url()
    lag = "sternpost_replica_lag_seconds"

    with tempfile.TemporaryDirectory() as scratch:

        def source(name):
            return Server(f"--data-dir={scratch}/{name}", f"--listen-client-urls={url}")

        def replica():
            return Server(f"--data-dir={scratch}/replica", f"--replica-of={url}")

        def compared(server):
            """The page after a comparison of the hashes."""
            until(lambda: curl("--fail", f"{server.url}/readyz"))
            status = [BINARY, "status", "--compare-hashes", f"--endpoints={server.url}"]
            assert re.search(b"hashes (equal|different)", subprocess.run(status, capture_output=True).stdout)
            return server.page()

        with source("old") as etcd:
            assert etcd.put("first", 10)
        for name in ("true", "other"):
            shutil.copytree(f"{scratch}/old", f"{scratch}/{name}")
        # These two get different values of one key, and then the same last revision.
        last = field(1, b"last") + field(2, b"same")
        with source("other") as etcd:
            assert etcd.put("key", 10) and etcd.call("KV/Put", last)

        with ExitStack() as running:
            with source("true") as etcd:
                follower = running.enter_context(replica())
                assert etcd.put("key", 10) and etcd.call("KV/Put", last)
                sound = compared(follower)
            expect("a sound replica", sound, [])

            until(lambda: follower.page()[lag] > sound[lag] + 2)
            expect("the replica's etcd is away", follower.page(), ["SternpostReplicaBehind"], {lag: 60})

            with source("other"):
                differing = compared(follower)
            expect("the replica's etcd has another value", differing, ["SternpostReplicaHashesDiffer"])

        with source("old"), replica() as follower:
            follower.line("stops following")
            until(lambda: follower.page()["sternpost_replica_stopped"])
            expect("the replica's etcd went back", follower.page(), ["SternpostReplicaStopped"], {lag: 60})


def charting():
    """Two members with a backup, and a replica of them, have every metric of the dashboard."""
    urls = {name: free_url() for name in "ab"}
    with tempfile.TemporaryDirectory() as bucket, ExitStack() as running:
        flags = "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in urls.items())
        flags = flags, f"--backup-to=file://{bucket}", "--backup-unencrypted", "--history-retention=24h"
        first, second = (
            Server(f"--name={name}", f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}", *flags)
            for name, url in urls.items()
        )
        running.push(second)
        running.enter_context(first)
        until(lambda: first.put("key", 100))
        replica = running.enter_context(Server(f"--replica-of={first.url}"))
        with dashboard.prometheus(free_url(), first.url, replica.url) as prometheus:
            results.extend(dashboard.check_queries(prometheus, lambda: first.put("key", 100)))


def denying():
    with Server() as server:
        page = server.page()
    login, token = (f'sternpost_denied_calls_total{{reason="{reason}"}}' for reason in ("login", "token"))
    expect("a few typos and expired tokens", page, [], {login: 2, token: 60})
    expect("a client with an old password", page, ["SternpostManyDeniedCalls"], {login: 60})
    expect("a full audit log", page, ["SternpostAuditLinesDropped"], {"sternpost_audit_lines_dropped_total": 1})


def expiring():
    with Server("--auto-tls", "--listen-metrics-urls=https://127.0.0.1:0") as server:
        page = server.page()
    (sample,) = (name for name in page if name.startswith("sternpost_certificate_expiry_timestamp_seconds{"))
    # promtool's clock begins at 0, and the certificate lasts a year.
    left = page[sample] - time.time()
    for days_later, alerts in [
        (334, []),
        (336, ["SternpostCertificateExpiresSoon"]),
        (366, ["SternpostCertificateExpired"]),
    ]:
        expect(f"a certificate after {days_later} days", page | {sample: left - days_later * 86400}, alerts)


# The servers have sessions of their own, so only leaving their `with` ends them.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
filling()
keeping_history()
fragmenting()
corrupt()
slow_disk()
members()
backing_up()
replicating()
charting()
denying()
expiring()
expect("down", {"up": 0}, ["etcdMembersDown", "etcdInsufficientMembers"])
print(
    f"test result: {'ok' if all(results) else 'FAILED'}. {results.count(True)} passed; {results.count(False)} failed;"
)
sys.exit(not all(results))
