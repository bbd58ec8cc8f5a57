"""Lists what the product offers to programs, one fact a line.

Nearly everything is found by public names and in real output, so modules may move. `shown.py` selects the
facts that a release promises.
"""

import ast
import inspect
import json
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from dataclasses import fields, is_dataclass, replace
from enum import Enum
from importlib import import_module
from pathlib import Path

import thriftpy2
import typer.main

import iotdb_cluster
from iotdb_cluster import errors
from iotdb_cluster.apps.gateway.monitoring import MEANINGS
from iotdb_cluster.client.admin.status import CopyStatus, MoveStatus
from iotdb_cluster.health.checks import CHECKS
from iotdb_cluster.health.problem import Problem
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.status import report
from tests.apps.backup.conftest import Server
from tests.apps.gateway.rig import ROOT, Answer, Http
from tests.project import generated
from tests.project.installing import local_cluster

PROJECT = Path(__file__).resolve().parents[2]
RELEASED = Path(__file__).with_name("released.txt")
PACKAGE = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
COMMAND = Path(sys.executable).with_name("iotdb-cluster")
IDENTIFIER = re.compile(r"(?<!\S)-?\d+$")
"""Of a node or a group, in a key. It differs from run to run."""

ROW = {"device": "root.surface.d", "timestamps": [1], "measurements": ["v"], "values": [[1]]}
RECORD = {"devices": ["root.surface.d"], "timestamps": [2]}
FLUSH = {"sql": "FLUSH"}
SELECT = {"sql": "SELECT v FROM root.surface.d"}
CONTINUOUS_QUERY = "CREATE CQ c BEGIN SELECT sum(v) INTO root.surface.sums(v) FROM root.surface.d GROUP BY(1h) END"
REQUESTS = {
    **dict.fromkeys(["GET /", "GET /ping", "HEAD /ping", "GET /health", "GET /metrics", "GET /settings"], b""),
    **dict.fromkeys(["GET /livez", "GET /livez/serializable_read", "GET /readyz", "GET /readyz/leaders"], b""),
    **dict.fromkeys(["GET /api/cluster", "GET /grafana/v1/login"], b""),
    **dict.fromkeys(["GET /query?q=SHOW+DATABASES", "POST /query?q=CREATE+DATABASE+lines"], b""),
    **dict.fromkeys(
        ["POST /write?db=lines", "POST /api/v2/write?bucket=lines", "POST /api/v3/write_lp?db=lines"], b"m v=1"
    ),
    "POST /rest/v1/insertTablet": {**ROW, "deviceId": ROW["device"], "dataTypes": ["DOUBLE"]},
    "POST /rest/v2/insertTablet": {**ROW, "data_types": ["DOUBLE"]},
    "POST /rest/v1/insertRecords": {
        "deviceIds": RECORD["devices"],
        "timestamps": [2],
        "measurementsList": [["v"]],
        "dataTypesList": [["DOUBLE"]],
        "valuesList": [[1]],
    },
    "POST /rest/v2/insertRecords": {
        **RECORD,
        "measurements_list": [["v"]],
        "data_types_list": [["DOUBLE"]],
        "values_list": [[1]],
    },
    **dict.fromkeys(["POST /rest/v1/query", "POST /rest/v2/query", "POST /grafana/v1/variable"], SELECT),
    **dict.fromkeys(["POST /rest/v1/nonQuery", "POST /rest/v2/nonQuery"], FLUSH),
    "POST /rest/v1/fastLastQuery": {"prefixPaths": ["root", "surface"]},
    "POST /rest/v2/fastLastQuery": {"prefix_paths": ["root", "surface"]},
    **dict.fromkeys(["GET /api/tree?parent=root.surface.d", "GET /api/search?text=surface"], b""),
    "POST /api/sql": SELECT["sql"],
    "POST /grafana/v1/node": ["root"],
    "POST /grafana/v1/query/expression": {
        "expression": ["v"],
        "prefixPath": ["root.surface.d"],
        "startTime": 0,
        "endTime": 10,
    },
}
"""A valid request for each HTTP route, with its body."""


def output_of(*command: object) -> str:
    return subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, text=True, check=True).stdout


# -- Python ------------------------------------------------------------------------------------------------------------


def python_names() -> Iterator[str]:
    for name in iotdb_cluster.__all__:
        yield from described(name, getattr(iotdb_cluster, name))
    yield from described("types.schema.DataType", DataType)
    for name, found in vars(errors).items():
        if inspect.isclass(found) and found.__module__.startswith("iotdb_cluster"):
            yield from described(f"errors.{name}", found)


def described(name: str, found: object) -> Iterator[str]:
    yield f"python {name}"
    if inspect.isfunction(found) or inspect.ismethod(found):
        yield from arguments(name, found)
    elif inspect.isclass(found) and issubclass(found, Enum):
        yield from (f"python {name}.{key} = {member.value}" for key, member in found.__members__.items())
    elif inspect.isclass(found) and issubclass(found, Exception):
        yield from (f"python {name} is a {base.__name__}" for base in found.__mro__[1:-3])
        if hasattr(found, "code"):
            yield f"python {name}.code = {int(found.code)}"
    elif inspect.isclass(found):
        if name == "Session":  # Connections and cursors come from `connect`.
            yield from arguments(name, found)
        yield from members(name, found)


def members(name: str, found: object) -> Iterator[str]:
    for member in dir(found):
        if not member.startswith("_") or member in ("__enter__", "__iter__", "__len__"):
            yield from described(f"{name}.{member}", inspect.getattr_static(found, member))


def arguments(name: str, function) -> Iterator[str]:
    """A new argument that callers must give removes a line, too."""
    parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    for place, each in enumerate(parameters):
        yield f"python {name}({each.name}=)"
        if each.kind != each.KEYWORD_ONLY:
            yield f"python {name}({each.name}=) is argument {place + 1}"
    needed = sum(each.default is each.empty for each in parameters)
    most = max(needed, sum(each.kind != each.KEYWORD_ONLY for each in parameters))
    yield from (f"python {name}() takes {count} arguments" for count in range(needed, most + 1))


def python_results(address: str) -> Iterator[str]:
    with iotdb_cluster.Session(address) as session:
        session.insert_row("root.surface.python", 1, ["v"], [1])
        result = session.query("SELECT v FROM root.surface.python")
        page = result.read()
        yield from members("query()", result)
        yield from members("query().read()", page)
        yield from members("query().read().columns[]", page.columns[0])
        yield from members("properties()", session.properties())
        yield from members("Cursor", iotdb_cluster.Connection(session).cursor())


# -- commands ----------------------------------------------------------------------------------------------------------


def commands() -> Iterator[str]:
    module = import_module(PACKAGE["scripts"]["iotdb-cluster"].partition(":")[0])
    app = next(each for each in vars(module).values() if isinstance(each, typer.Typer))
    yield from flags("iotdb-cluster", typer.main.get_command(app))
    yield from flags("iotdb-cluster demo", generated.commands()["demo"])
    for name, command in (
        ("iotdb-cluster gateway", [COMMAND, "gateway"]),
        ("python -m iotdb_cluster", [sys.executable, "-m", "iotdb_cluster"]),
    ):
        for flag in re.findall(r"(?<![\w-])--?[a-z][a-z-]*", output_of(*command, "--help").replace(name, "")):
            yield f"command {name} {flag}"
    yield from (f"command sbin/{script.name}" for script in (PROJECT / "sbin").glob("*-node.sh"))
    extras = PACKAGE["optional-dependencies"].keys() - {"test", "interop", "analysts", "peers"}
    yield from (f"command pip install iotdb-cluster[{extra}]" for extra in extras)


def flags(name: str, command) -> Iterator[str]:
    yield f"command {name}"
    places = [each for each in command.params if each.param_type_name == "argument"]
    yield from (f"command {name} ARGUMENT {place + 1}" for place in range(len(places)))
    for each in command.params:
        if each not in places:
            yield from (f"command {name} {flag}" for flag in (*each.opts, *each.secondary_opts))
        if each.envvar:
            yield f"command {name} ${each.envvar}"
    for word, below in getattr(command, "commands", {}).items():
        yield from flags(f"{name} {word}", below)


# -- Thrift ------------------------------------------------------------------------------------------------------------


def thrift() -> Iterator[str]:
    for file in sorted((PROJECT / "thrift").glob("*.thrift")):
        found = thriftpy2.load(str(file), module_name=f"surface_{file.stem}_thrift").__thrift_meta__
        for enum in found["enums"]:
            yield from (f"thrift {file.stem}.{enum.__name__}.{key} = {n}" for key, n in enum._NAMES_TO_VALUES.items())
        for struct in (*found["structs"], *found["exceptions"]):
            yield from thrift_fields(f"{file.stem}.{struct.__name__}", struct)
        for service in found["services"]:
            for method in service.thrift_services:
                if f"{method}_args" in vars(service):
                    name = f"{file.stem}.{service.__name__}.{method}"
                    yield f"thrift {name}"
                    yield from thrift_fields(name, getattr(service, f"{method}_args"))
                    yield from thrift_fields(name, getattr(service, f"{method}_result"))


def thrift_fields(name: str, struct) -> Iterator[str]:
    for number, (kind, field, *inner, _) in struct.thrift_spec.items():
        yield f"thrift {name} {number}: {thrift_type((kind, *inner))} {field}"


def thrift_type(spec) -> str:
    if isinstance(spec, tuple):
        first, *rest = map(thrift_type, spec)
        return f"{first}<{','.join(rest)}>" if rest else first
    return thriftpy2.thrift.TType._VALUES_TO_NAMES[spec].lower() if isinstance(spec, int) else spec.__name__


# -- a running cluster -------------------------------------------------------------------------------------------------


def answers(directory: Path) -> Iterator[str]:
    with local_cluster(COMMAND, directory / "cluster") as (printed, http):
        node = printed["nodes"][0]
        yield from json_keys("local: ", printed)
        yield from python_results(f"{node['ip']}:{node['client_port']}")
        status = output_of(COMMAND, "status", "--json", "--meta", f"{node['ip']}:{node['meta_port']}")
        yield from json_keys("status --json: ", json.loads(status))
        yield from routes(http)
        yield from upload(http)
        yield from json_keys("an error of /write: ", http.post("/write", "m", db="lines").json)
        yield from json_keys("an error of /rest: ", http.post("/rest/v2/query", {"sql": "SELECT"}).json)
        # These two add a metric each.
        http.post("/rest/v2/nonQuery", {"sql": CONTINUOUS_QUERY})
        Server((node["ip"], node["client_port"])).run("backup", directory / "backup")
        for name, labels in re.findall(r"(?m)^(iotdb_\w+|process_\w+)(\S*) ", http.get("/metrics").body.decode()):
            yield f"metric {name}"
            yield from (f"metric {name}{{{label}}}" for label in re.findall(r'(\w+)="', labels))


def routes(http: Http) -> Iterator[str]:
    for request, body in REQUESTS.items():
        method, path = request.split()
        answer = http.post(path, body) if method == "POST" else http.ask(method, path, body, ROOT, {})
        yield from described_answer(request.partition("?")[0], answer)


def upload(http: Http) -> Iterator[str]:
    csv = b"time,level\n2024-03-04T08:00:00Z,1.5\n"
    reserved = http.post("/api/uploads", name="tank.csv", size=str(len(csv)))
    yield from described_answer("POST /api/uploads", reserved)
    path = f"/api/uploads/{reserved.json['id']}"
    yield from described_answer("PUT /api/uploads/ID", http.ask("PUT", path, csv, ROOT, {"offset": "0"}))
    imported = http.post(f"{path}/import", {"prefix": "root.surface.tank"})
    outcome = replace(imported, body=imported.body.splitlines()[-1])  # Lines of progress may come before it.
    yield from described_answer("POST /api/uploads/ID/import", outcome)
    yield from described_answer("DELETE /api/uploads/ID", http.ask("DELETE", path, b"", ROOT, {}))


def described_answer(route: str, answer: Answer) -> Iterator[str]:
    yield f"http {route} answers {answer.status}"
    if answer.body and "json" in answer.headers.get("content-type", ""):
        yield from json_keys(f"{route}: ", answer.json)


def json_keys(path: str, found: object) -> Iterator[str]:
    if isinstance(found, list):
        for item in found:
            yield from json_keys(f"{path}[]", item)
    elif isinstance(found, dict):
        for key, value in found.items():
            below = f"{path}.{IDENTIFIER.sub('N', key)}"
            yield f"json {below}"
            yield from json_keys(below, value)


def declared() -> Iterator[str]:
    """What one healthy node without TLS never shows."""
    for path, kind in ((".moves[]", MoveStatus), (".moves[].copies[]", CopyStatus), (".problems[]", Problem)):
        yield from (f"json status --json: {path}.{field.name}" for field in fields(kind))
    for name in MEANINGS.keys() & {
        "peer_round_trip_seconds",
        "certificate_expiry_days",
        "certificate_renewal_days",
        "problem",
    }:
        yield f"metric iotdb_{name}"
    yield from (f"problem {check.kind}" for check in CHECKS)


def report_keys() -> Iterator[str]:
    """The fields of `Report` and its parts become JSON keys, which nodes and tools of other releases read."""
    for name, found in vars(report).items():
        if is_dataclass(found):
            yield from (f"report {name}.{field.name}" for field in fields(found))


# -- the log -----------------------------------------------------------------------------------------------------------


def log_events() -> Iterator[str]:
    """The events with their keys, from the source: no single run logs them all. Debug lines may change."""
    for file in (PROJECT / "iotdb_cluster").rglob("*.py"):
        for node in ast.walk(ast.parse(file.read_text())):
            match node:
                case ast.Call(
                    func=ast.Attribute(value=ast.Name(id="log" | "_log"), attr=level),
                    args=[ast.Constant(value=str(event))],
                ) if level != "debug":
                    yield f"log {event}"
                    yield from (f"log {event} {keyword.arg}=" for keyword in node.keywords if keyword.arg)


def offered(directory: Path) -> set[str]:
    return {*python_names(), *commands(), *thrift(), *answers(directory), *declared(), *report_keys(), *log_events()}
