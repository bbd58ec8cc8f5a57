"""Reads a series of doubles from its data group, through TSDataService: `read_series.py HOST META_PORT PATH`.

Most programs should use SQL instead, as client.py does. docs/thrift.md explains the environment variables.
"""
# ruff: noqa: T201

import secrets
import struct
import sys
from contextlib import closing

from client import Admin, admin, connect, prove_secret
from thriftpy2.thrift import TClient

DOUBLE = 4


def main(host: str, meta_port: str, pattern: str) -> None:
    with Admin([(host, int(meta_port))]) as cluster:
        nodes = [member.node for member in cluster.status().nodes]
    query_id, requester = secrets.randbits(63), nodes[0]
    # Each node is the header of one data group, which is named after it.
    for header in nodes:
        with closing(connect(admin.AdminService, (header.ip, header.dataPort))) as connection:
            prove_secret(connection)
            data = TClient(admin.cluster.TSDataService, connection._iprot)
            for path in data.getAllPaths(header, pattern):
                request = admin.cluster.SingleSeriesQueryRequest(
                    path=path, queryId=query_id, requester=requester, header=header, dataTypeOrdinal=DOUBLE
                )
                reader = data.querySingleSeries(request)
                while batch := data.fetchSingleSeries(header, reader):
                    # The pairs follow their count and their type.
                    for time, value in struct.iter_unpack(">qd", batch[5:]):
                        print(time, value, sep="\t")
            data.endQuery(header, requester, query_id)


if len(sys.argv) != 4:
    sys.exit("usage: read_series.py HOST META_PORT PATH")
main(*sys.argv[1:])
