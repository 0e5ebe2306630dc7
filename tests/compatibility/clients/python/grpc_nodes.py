"""A gRPC channel to a list of nodes, of which the one in use is killed: grpc_nodes.py ADDRESSES."""

import sys

import coterie_pb2 as pb
import grpc
from checks import PATIENCE, equal, eventually
from coterie_pb2_grpc import CoterieStub

db = CoterieStub(grpc.insecure_channel(f"ipv4:{sys.argv[1]}"))


def node_id():
    try:
        return db.Metadata(pb.MetadataRequest(), timeout=PATIENCE).node_id
    except grpc.RpcError:
        return None


request = pb.ExecuteRequest(commands=[pb.Command(words=[b"INCR", b"calls"])])
# Each deadline takes an entry in the table of header compression, so the list is pushed out of it and sent again.
for count in range(1, 201):
    equal(db.Execute(request, timeout=PATIENCE + 10 * count).replies[0].integer, count)

first = node_id()
print(f"kill {first}", flush=True)
sys.stdin.readline()
assert eventually("another node", node_id) != first
equal(db.Execute(request, timeout=PATIENCE).replies[0].integer, 201)
print("done")
