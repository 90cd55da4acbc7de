"""Sends puts with Python's gRPC. Requests and answers are lines of JSON, with the fields that grpcio.go names."""

import base64
import functools
import json
import os
import sys

import grpc


@functools.cache
def channel(name: str, policy: str, endpoints: str) -> grpc.Channel:
    """Each name gets its own connections, as a separate program would."""
    options = [("grpc.lb_policy_name", policy), ("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
    return grpc.insecure_channel(f"ipv4:{endpoints}", options)


def say(message: object) -> None:
    # One system call for each line, because several threads answer.
    os.write(sys.stdout.fileno(), json.dumps(message).encode() + b"\n")


def answer(request_id: int, call: grpc.Future) -> None:
    error = "" if call.code() == grpc.StatusCode.OK else f"{call.code().name}: {call.details()}"
    say({"id": request_id, "error": error})


def main() -> None:
    say("ready")
    for request in map(json.loads, sys.stdin):
        endpoints = ",".join(request["endpoints"])
        put = channel(request["channel"], request["policy"], endpoints).unary_unary("/etcdserverpb.KV/Put")
        call = put.future(base64.b64decode(request["put"]), timeout=request["timeout_s"])
        call.add_done_callback(functools.partial(answer, request["id"]))


if __name__ == "__main__":
    main()
