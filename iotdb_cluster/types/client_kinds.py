"""The kinds of client, and the few ways in which the node's guards against slips differ between them.

A *slip* is a request that is valid, but probably not what its author has meant, such as a TTL in seconds. The node
decides by what a request does, and not by its port, route or method. This module has all exceptions to that.
"""

from collections.abc import Mapping
from enum import StrEnum

from iotdb_cluster.types.dialect import NODE_FORMAT, SQL, ClientProtocol

CLIENT_KIND = "client_kind"
"""The key in the configuration of `openSession` with which our own programs name their `ClientKind`."""
ELAPSED_TIMES = "elapsed_times"
"""The key with which a client says that its timestamps count from the start of a recording, or are right anyway."""
CHECKS_TIME_UNITS = "checks_time_units"
"""The key in the response to `openSession` that says that all nodes of the cluster refuse writes in a wrong unit.

Delete when the minimum format is 14.
"""
GUARDED = "guarded"
"""The key that stands for `ClientKind.TOOL` in release 0.13.0. Delete when the minimum format is 14."""


class ClientKind(StrEnum):
    """Who has opened a session."""

    IOTDB_2020 = "iotdb_2020"
    """A client of IoTDB 0.10, which keeps the recorded behaviour of that release."""
    INTERNAL = "internal"
    """A program that copies what is stored, such as a pipe, a restore or `rename`. It must carry any time.

    The MQTT subscriber is one, too. It gives a message with an unlikely time that of its arrival, which no node knows.
    """
    LIBRARY = "library"
    """One of IoTDB's current client libraries. The collectors that write through the gateway count as such, too."""
    REST = "rest"
    """A client of the gateway's routes for REST and Grafana."""
    GENERATED = "generated"
    """A client that is generated from our Thrift files, and has chosen a dialect."""
    TOOL = "tool"
    """`Session`, DB-API, a command or the console."""

    @property
    def refuses_slips(self) -> bool:
        """Whether a slip is refused in a request that deletes data, sets a TTL or writes a timestamp."""
        return self not in (ClientKind.IOTDB_2020, ClientKind.INTERNAL)

    @property
    def refuses_doubtful_queries(self) -> bool:
        """Whether a doubtful query is refused. Otherwise it gets IoTDB's result, with the doubt as a warning."""
        return self.refuses_slips and self is not ClientKind.LIBRARY

    @property
    def refuses_collisions(self) -> bool:
        """Whether an INSERT is refused if its values would replace each other. Otherwise the last value stays."""
        return self in (ClientKind.GENERATED, ClientKind.TOOL)


def kind_at_login(protocol: ClientProtocol, configuration: Mapping[str, str]) -> ClientKind:
    """Tell from the protocol and the configuration of an `openSession` who is logging in."""
    if protocol is not ClientProtocol.V2020:
        return ClientKind.LIBRARY
    if SQL not in configuration:
        return ClientKind.IOTDB_2020
    if (name := configuration.get(CLIENT_KIND, "")) in ClientKind:
        return ClientKind(name)
    if GUARDED in configuration:
        return ClientKind.TOOL
    return ClientKind.LIBRARY if _is_of_0_13(configuration) else ClientKind.GENERATED


def states_its_times(configuration: Mapping[str, str]) -> bool:
    """Tell whether the timestamps of a client's writes are to be taken as they are, even if they look mistaken."""
    return ELAPSED_TIMES in configuration or _is_of_0_13(configuration)


def _is_of_0_13(configuration: Mapping[str, str]) -> bool:
    """True for our own programs of release 0.13.0, which check their timestamps themselves.

    Delete when the minimum format is 14.
    """
    return NODE_FORMAT in configuration and CLIENT_KIND not in configuration
