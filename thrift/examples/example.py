"""Uses client.py. docs/thrift.md explains the commands and the environment variables."""
# ruff: noqa: T201

import os
import sys

from client import Admin, Client, ClusterError, Column, Result, admin

USAGE = """usage: example.py sql HOSTS CLIENT_PORT [ROUNDS]
       example.py query|execute HOSTS CLIENT_PORT STATEMENT
       example.py status HOSTS META_PORT
       example.py wait-for|remove HOSTS META_PORT NODE_IP NODE_META_PORT"""

DEVICE = "root.example.python"
START_MS = 1_700_000_000_000


def show(result: Result) -> None:
    for row in result.rows:
        print(*("null" if cell is None else cell for cell in row), sep="\t", flush=True)


def write_and_read(client: Client, now: int) -> None:
    columns = {
        "running": Column("BOOLEAN", [True, False]),
        "strokes": Column("INT32", [7, -8]),
        "energy": Column("INT64", [2**53 + 1, -1]),
        "pressure": Column("FLOAT", [1.5, -0.25]),
        "temperature": Column("DOUBLE", [21.5, -3.125]),
        "note": Column("TEXT", ["21.5 °C", ""]),
    }
    client.insert(DEVICE, [now, now + 1], columns)
    # A tablet has no nulls, so a row with fewer values needs a tablet of its own.
    client.insert(DEVICE, [now + 2], {"temperature": Column("DOUBLE", [22.0])})
    show(client.query(f"SELECT {', '.join(columns)} FROM {DEVICE} WHERE time >= {now} AND time <= {now + 2}"))


def main(command: str = "", hosts: str = "", port: str = "0", *arguments: str) -> None:
    addresses = [(host, int(port)) for host in hosts.split(",")]
    with Client(addresses, "root", os.environ.get("IOTDB_PASSWORD", "root")) as client, Admin(addresses) as cluster:
        match command, *arguments:
            case ["sql", *rounds]:
                for second in range(int(rounds[0]) if rounds else 1):
                    write_and_read(client, START_MS + 1000 * second)
            case ["query", statement]:
                show(client.query(statement))
            case ["execute", statement]:
                client.execute(statement)
            case ["status"]:
                status = cluster.status()
                for member in status.nodes:
                    print(f"{member.node.ip}:{member.node.metaPort}", admin.NodeState._VALUES_TO_NAMES[member.state])
                for problem in status.problems:
                    print(f"{problem.name}: {problem.advice}")
            case ["wait-for", ip, meta_port]:
                cluster.wait_until_joined((ip, int(meta_port)))
                print(f"{ip}:{meta_port} has joined")
            case ["remove", ip, meta_port]:
                cluster.remove_node((ip, int(meta_port)))
                print(f"{ip}:{meta_port} is removed")
            case _:
                sys.exit(USAGE)


try:
    main(*sys.argv[1:])
except ClusterError as error:
    sys.exit(str(error))
