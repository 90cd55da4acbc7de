"""Calls the server with grpcio through each target in the arguments. gRPC's C core puts the target into :authority."""

import sys

import grpc

# A PutRequest with key "a" and value "target", and a RangeRequest for that key.
PUT, RANGE = b"\n\x01a\x12\x06target", b"\n\x01a"


def works(target):
    with grpc.insecure_channel(target, options=[("grpc.enable_http_proxy", 0)]) as channel:
        try:
            # Later calls refer to the headers of the first.
            for _ in range(3):
                channel.unary_unary("/etcdserverpb.KV/Put")(PUT, timeout=30)
            return channel.unary_unary("/etcdserverpb.KV/Range")(RANGE, timeout=30).count(b"target") == 1
        except grpc.RpcError as error:
            print(f"{target}: {error}")
            return False


results = [works(target) for target in sys.argv[1:]]
print(f"{results.count(True)} passed, {results.count(False)} failed")
sys.exit(0 if all(results) else 1)
