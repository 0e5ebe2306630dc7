"""A generated gRPC client over TLS, with a password and compression: grpc_client.py ADDRESS CA KEY CERTIFICATE."""

import sys
from pathlib import Path

import coterie_pb2 as pb
import grpc
from checks import PATIENCE, equal
from coterie_pb2_grpc import CoterieStub

tls = grpc.ssl_channel_credentials(*(Path(name).read_bytes() for name in sys.argv[2:]))


def connect(password):
    credentials = grpc.composite_channel_credentials(tls, grpc.access_token_call_credentials(password))
    return CoterieStub(grpc.secure_channel(sys.argv[1], credentials, compression=grpc.Compression.Gzip))


def status(method, request):
    return method.future(request, timeout=PATIENCE).code()


db = connect("secret")
key = bytes(range(256))
create = pb.PutRequest(key=key, value=key * 100, condition=pb.Condition(exists=False))
equal(status(connect("wrong").Put, create), grpc.StatusCode.UNAUTHENTICATED)

# More calls than a connection has streams, of which exactly one creates the key.
calls = [db.Put.future(create, timeout=PATIENCE) for _ in range(150)]
equal(sorted(call.code().name for call in calls), ["FAILED_PRECONDITION"] * 149 + ["OK"])

large = pb.PutRequest(key=key, value=bytes(5_000_000))
for compression in (grpc.Compression.Gzip, grpc.Compression.NoCompression):
    equal(db.Put.future(large, timeout=PATIENCE, compression=compression).code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
equal(db.Get(pb.GetRequest(key=key)).value, create.value)
equal(db.Delete(pb.DeleteRequest(key=key)).deleted, True)
equal(db.Get(pb.GetRequest(key=key)).found, False)
equal(status(db.Range, pb.RangeRequest(key=key, limit=0)), grpc.StatusCode.INVALID_ARGUMENT)

metadata = db.Metadata(pb.MetadataRequest())
equal([member.id for member in metadata.members], [metadata.node_id])
equal({partition.leader for partition in metadata.partitions}, {metadata.node_id})
print("done")
