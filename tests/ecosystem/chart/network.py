"""The pods' network: a bridge, a new address for each pod, and names that follow the real EndpointSlices late."""

import itertools
import random
import time

from control_plane import run

GATEWAY = "192.0.2.1"
LATE_SECONDS = (0.5, 2.0)
HOSTS_BYTES = 8192


class Network:
    def __init__(self, work):
        self.numbers = itertools.count(2)
        self.hosts = work / "hosts"
        self.hosts.touch()
        # The address of each name, and the changes that wait, each with its time.
        self.names = {"localhost": "127.0.0.1"}
        self.pending = {}
        self.write_hosts()
        (work / "nsswitch.conf").write_text("hosts: files\n")
        run("mount", "--bind", self.hosts, "/etc/hosts")
        run("mount", "--bind", work / "nsswitch.conf", "/etc/nsswitch.conf")
        run("mount", "-t", "tmpfs", "none", "/run")
        run("ip", "link", "set", "lo", "up")
        # Without a hardware address of its own, a bridge takes that of a port, and changes it when the port goes.
        run("ip", "link", "add", "hub", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "hub")

    def attach(self):
        """Makes a network namespace. Returns its name and its address."""
        number = next(self.numbers)
        name = f"pod{number}"
        address = f"192.0.2.{number}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "up", "master", "hub", "type", "veth", "peer", "name", "wire", "netns", name)
        run(
            "ip",
            "-n",
            name,
            "-batch",
            "-",
            stdin=f"address add {address}/24 dev wire\nlink set wire up\nlink set lo up\n",
        )
        return name, address

    def detach(self, name):
        run("ip", "netns", "delete", name)

    def follow(self, slices):
        """Gives each pod behind a headless Service its name, as the DNS of a cluster does."""
        wanted = {"localhost": "127.0.0.1"}
        for found in slices:
            metadata = found["metadata"]
            domain = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc.cluster.local"
            for endpoint in found.get("endpoints") or []:
                if "hostname" in endpoint and endpoint["conditions"]["ready"]:
                    wanted[f"{endpoint['hostname']}.{domain}"] = endpoint["addresses"][0]
        changed = {name for name in wanted | self.names if wanted.get(name) != self.names.get(name)}
        now = time.monotonic()
        self.pending = {name: self.pending.get(name, now + random.uniform(*LATE_SECONDS)) for name in changed}
        for name in [name for name, due in self.pending.items() if due <= now]:
            self.names.pop(name, None)
            if name in wanted:
                self.names[name] = wanted[name]
            self.write_hosts()

    def write_hosts(self):
        """Writes in place and at one length, so that a reader never finds the file empty."""
        lines = "".join(f"{address} {name}\n" for name, address in self.names.items())
        with self.hosts.open("r+") as file:
            file.write(lines.ljust(HOSTS_BYTES, "\n"))
