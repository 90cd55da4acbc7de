"""A client of the apiserver, with the administrator's certificate."""

import json
import ssl
from collections.abc import Iterator
from http import HTTPStatus
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

Object = dict[str, Any]


class RefusedError(OSError):
    """The apiserver has answered with an error."""

    def __init__(self, status: int, text: bytes) -> None:
        super().__init__(f"{status}: {text.decode()}")
        self.status = status


class Api:
    """One connection, for one thread."""

    def __init__(self, port: int, certificates: Path) -> None:
        context = ssl.create_default_context(cafile=certificates / "ca.crt")
        context.load_cert_chain(certificates / "admin.crt", certificates / "admin.key")
        self.connection = HTTPSConnection("127.0.0.1", port, context=context)

    def call(self, method: str, path: str, body: Object | None = None) -> bytes:
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        try:
            self.connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": kind})
            answer = self.connection.getresponse()
            text = answer.read()
        except OSError:
            # The next call connects again.
            self.connection.close()
            raise

        if answer.status >= HTTPStatus.BAD_REQUEST:
            raise RefusedError(answer.status, text)
        return text

    def watch(self, path: str) -> Iterator[Object]:
        """Yields each existing object, and then each new version, until the apiserver ends the watch."""
        self.connection.close()
        self.connection.request("GET", f"{path}?watch=true")
        answer = self.connection.getresponse()
        if answer.status != HTTPStatus.OK:
            raise RefusedError(answer.status, answer.read())

        for line in answer:
            event = json.loads(line)
            if event["type"] in ("ADDED", "MODIFIED"):
                yield event["object"]
