"""Runs each query of packaging/dashboard.json in a real Prometheus, with the variables filled in as Grafana does."""

import json
import math
import re
import subprocess
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

DASHBOARD = json.loads((Path(__file__).parents[3] / "packaging/dashboard.json").read_text())
JOB = "store"
VARIABLES = {"$job": JOB, "$instance": ".*", "$__rate_interval": "1m"}


@contextmanager
def prometheus(url, *server_urls):
    """Runs a Prometheus at `url`, which scrapes the servers."""
    with tempfile.TemporaryDirectory() as directory:
        targets = [{"targets": [server.removeprefix("http://") for server in server_urls]}]
        job = {"job_name": JOB, "scrape_interval": "1s", "static_configs": targets}
        Path(directory, "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=error"]
        process = subprocess.Popen([*command, f"--web.listen-address={url.removeprefix('http://')}"], cwd=directory)
        try:
            yield url
        finally:
            process.kill()
            process.wait()


def queries():
    """The place and the PromQL of each query. That of a variable becomes one for the series that have its label."""
    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            series, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
            yield f"${variable['name']}", f"{series} unless on ({label}) vector(0)"
    for panel in DASHBOARD["panels"]:
        if panel["type"] != "row":
            assert panel["targets"], f"{panel['title']} has no query"
            yield from ((f"{panel['title']}, {target['refId']}", target["expr"]) for target in panel["targets"])


def lack(url, query):
    """Why the query gives no number, or None."""
    for name, value in VARIABLES.items():
        query = query.replace(name, value)
    try:
        with build_opener(ProxyHandler({})).open(f"{url}/api/v1/query?{urlencode({'query': query})}") as reply:
            series = json.load(reply)["data"]["result"]
    except HTTPError as error:
        return error.read().decode()
    except URLError as error:
        return str(error)
    return None if any(math.isfinite(float(one["value"][1])) for one in series) else f"{query} gives {series}"


def check_queries(url, write):
    """One verdict for each query. A rate needs two scrapes with a write between them, so this waits for results."""
    deadline = time.monotonic() + 60
    for place, query in queries():
        while (why := lack(url, query)) and time.monotonic() < deadline:
            write()
            time.sleep(0.2)
        print(f"dashboard: {place} ...", f"FAILED\n{why}" if why else "ok", flush=True)
        yield why is None
