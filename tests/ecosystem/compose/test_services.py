"""Starts the services of the compose files with their health checks, their variables and those of the image."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

SERVER = os.environ["STERNPOST_BINARY"]
PASSWORD = "hush"
NAMES = ["etcd", "etcd1", "etcd2", "etcd3"]
passed = 0


def run(line):
    subprocess.run(line.split(), check=True)


def make_network(work):
    run("mount -t tmpfs none /run")
    run("ip link add hub up type bridge")
    hosts = "127.0.0.1 localhost\n"
    for nth, name in enumerate(NAMES, start=10):
        run(f"ip netns add {name}")
        run(f"ip link add to{nth} up master hub type veth peer name wire netns {name}")
        run(f"ip -n {name} address add 192.0.2.{nth}/24 dev wire")
        run(f"ip -n {name} link set wire up")
        run(f"ip -n {name} link set lo up")
        hosts += f"192.0.2.{nth} {name}\n"
    (work / "hosts").write_text(hosts)
    run(f"mount --bind {work}/hosts /etc/hosts")


def check(name, holds):
    global passed
    assert holds, name
    print("ok:", name)
    passed += 1


def on_host(text, config, work):
    """Replaces the paths at which a service mounts its volumes."""
    for volume in config["volumes"]:
        text = text.replace(volume["target"], str(work / volume["source"]))
    return text


def run_once(config, work):
    program, *arguments = config["command"]
    assert program == "sternpost"
    subprocess.run([SERVER, *(on_host(word, config, work) for word in arguments)], check=True)


class Service:
    def __init__(self, name, config, work):
        self.name = name
        self.config = config
        self.work = work
        self.volume = work / config["volumes"][0]["source"]
        self.log = work / f"{name}.log"
        self.start()

    def inside(self, *command):
        return ["ip", "netns", "exec", self.name, *command]

    def start(self):
        image = re.search(r"^ENV (.*)", Path("packaging/Containerfile.etcd").read_text(), re.M)[1].split()
        variables = self.config["environment"].items()
        own = [f"{name}={on_host(value, self.config, self.work)}" for name, value in variables]
        self.volume.mkdir(exist_ok=True)
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.inside("env", "-i", *image, *own, SERVER), stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def becomes_healthy(self):
        kind, program, *arguments = self.config["healthcheck"]["test"]
        assert (kind, program) == ("CMD", "sternpost")
        deadline = time.monotonic() + 90
        while subprocess.run(self.inside(SERVER, *arguments), capture_output=True).returncode != 0:
            assert self.process.poll() is None and time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.1)
        return True

    def post(self, path, body, token=""):
        url = f"{self.config['environment']['ETCD_ADVERTISE_CLIENT_URLS']}/v3/{path}"
        curl = ["curl", "-sS", "--noproxy", "*", "-H", f"Authorization: {token}", "-d", json.dumps(body), url]
        return json.loads(subprocess.check_output(self.inside(*curl)))

    def as_root(self, path, body):
        return self.post(path, body, self.post("auth/authenticate", {"name": "root", "password": PASSWORD})["token"])

    def answers_peer(self, *flags):
        """True if the peer URL gives any HTTP answer to curl with these flags."""
        url = self.config["environment"]["ETCD_INITIAL_ADVERTISE_PEER_URLS"]
        curl = ["curl", "-sS", "--noproxy", "*", "--insecure", *flags, f"{url}/version"]
        return subprocess.run(self.inside(*curl), capture_output=True).returncode == 0

    def has_the_key(self):
        return self.as_root("kv/range", {"key": "a2V5"})["kvs"][0]["value"] == "a2VwdA=="


def try_file(file, work):
    compose = [os.environ["COMPOSE_BINARY"], "-f", f"packaging/compose/{file}", "config", "--format", "json"]
    configs = json.loads(subprocess.check_output(compose, env={"ETCD_ROOT_PASSWORD": PASSWORD}))["services"]
    version, api = (
        line.split()[-1] for line in subprocess.check_output([SERVER, "--version"], text=True).splitlines()[:2]
    )
    image = f"localhost/sternpost/etcd:{api}-sternpost.{version}"
    check(f"{file}: the image of this version", all(config["image"] == image for config in configs.values()))
    check(f"{file}: it is never pulled", all(config["pull_policy"] == "never" for config in configs.values()))
    awaited = {name for config in configs.values() for name in config.get("depends_on", {})}
    preparations = [configs.pop(name) for name in awaited]
    for config in preparations:
        run_once(config, work)
    services = [Service(name, config, work) for name, config in configs.items()]
    try:
        check(f"{file}: healthy", all(service.becomes_healthy() for service in services))
        check(
            f"{file}: a login is needed",
            "user name is empty" in services[0].post("kv/range", {"key": "a2V5"})["message"],
        )
        services[0].as_root("kv/put", {"key": "a2V5", "value": "a2VwdA=="})
        for service in services:
            service.kill()
        for config in preparations:
            run_once(config, work)
        for service in services:
            service.start()
        check(f"{file}: the key survives a kill", all(one.becomes_healthy() and one.has_the_key() for one in services))
        for service in services[1:2]:
            subprocess.run([SERVER, "peer-cert", work / "foreign", service.name], check=True)
            folders = (work / "peer", work / "foreign")
            own, foreign = (["--cert", folder / "cert.pem", "--key", folder / "key.pem"] for folder in folders)
            answers = [service.answers_peer(*flags) for flags in (own, foreign, [])]
            check(f"{file}: the peer port needs the members' certificate", answers == [True, False, False])
            service.kill()
            shutil.rmtree(service.volume)
            service.start()
            check(
                f"{file}: a member without its volume comes back", service.becomes_healthy() and service.has_the_key()
            )
    finally:
        for service in services:
            service.kill()


with tempfile.TemporaryDirectory() as scratch:
    make_network(Path(scratch))
    try_file("one.yaml", Path(scratch))
    try_file("three.yaml", Path(scratch))
print(f"test result: {passed} passed; 0 failed;")
