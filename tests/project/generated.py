"""Generates the reference page, the shipped configuration file, and the files made from the IDL.

`make fix` runs this module.
"""

import gc
import re
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import fields
from pathlib import Path

import typer.main

import iotdb_cluster
from iotdb_cluster.apps.gateway.__main__ import app as gateway_command
from iotdb_cluster.apps.gateway.monitoring import MEANINGS as METRICS
from iotdb_cluster.cli.main import app
from iotdb_cluster.cli.plain_help import argument_name
from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.__main__ import app as demo
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.protocol.wire import stubs
from iotdb_cluster.server.node.configuration.config_text import UNITS, as_yaml
from iotdb_cluster.server.services.current.status import CODES
from iotdb_cluster.settings import Section, Settings
from tests.apps.backup.conftest import Server
from tests.apps.gateway.rig import gateway
from tests.nodes.rig import new_nodes, running, wait_for
from tests.project.pages import PROJECT

MEANINGS = {
    "STILL_EXECUTING_STATUS": (
        "The database is being restored, or another change is running: of nodes, of the groups of a database, "
        "of continuous queries or of a pipe. Nothing was done; retry."
    ),
    "INVALID_HANDLE_STATUS": None,
    "PATH_ALREADY_EXIST_ERROR": "The path exists (current: also 501, 503, 505, 529).",
    "PATH_NOT_EXIST_ERROR": "No such series.",
    "UNSUPPORTED_FETCH_METADATA_OPERATION_ERROR": None,
    "METADATA_ERROR": "A type or definition contradicts the schema.",
    "OUT_OF_TTL_ERROR": "The point is older than the TTL.",
    "STORAGE_GROUP_ERROR": "The path is in no database.",
    "STORAGE_ENGINE_ERROR": "A needed file is damaged.",
    "PATH_ILLEGAL": "Invalid path.",
    "EXECUTE_STATEMENT_ERROR": "Other errors (current: 715 for a killed query).",
    "SQL_PARSE_ERROR": "Invalid statement (current: 700 for syntax).",
    "GENERATE_TIME_ZONE_ERROR": "The session's time zone cannot be read.",
    "SET_TIME_ZONE_ERROR": "Unknown time zone.",
    "NOT_STORAGE_GROUP_ERROR": "The path is not a database.",
    "QUERY_NOT_ALLOWED": "A batch contains a query.",
    "INTERNAL_SERVER_ERROR": "A bug; see the node's log.",
    "CLOSE_OPERATION_ERROR": None,
    "READ_ONLY_SYSTEM_ERROR": None,
    "DISK_SPACE_INSUFFICIENT_ERROR": "The disk is nearly full. Nothing was written.",
    "WRONG_LOGIN_PASSWORD_ERROR": "Wrong user or password.",
    "NOT_LOGIN_ERROR": "No session. Log in again.",
    "NO_PERMISSION_ERROR": "A privilege is missing.",
    "PARTITION_NOT_READY": "The node has not met its cluster yet. Retry.",
    "TIME_OUT": "The [outcome is unknown](guarantees.md#unknown-outcomes).",
    "NO_LEADER": (
        "No leader, too busy, data is moving, or a dropped database of that name is not deleted yet. "
        "Nothing was done; retry."
    ),
    "UNSUPPORTED_OPERATION": "Not supported.",
    "NODE_READ_ONLY": "The node stops or is leaving. Nothing was done; retry on another one.",
}
"""Of every error code; None for those that a node never sends."""

RARE_METRICS = {
    "iotdb_problem": ("kind", "severity", "subject"),
    "iotdb_certificate_expiry_days": (),
    "iotdb_certificate_renewal_days": (),
}
"""The metrics that a healthy node without TLS does not report, with their labels."""


def commands() -> dict:
    """All subcommands by name, with their options."""
    own_programs = {"demo": demo, "gateway": gateway_command}
    return dict(typer.main.get_command(app).commands) | {
        name: typer.main.get_command(program) for name, program in own_programs.items()
    }


def _commands() -> Iterator[str]:
    yield "`iotdb-cluster COMMAND --help` explains the options. A slash joins the forms of one option."
    yield "\n| command | purpose | options |\n|---|---|---|"
    for name, command in commands().items():
        arguments = [each for each in command.params if each.param_type_name == "argument"]
        usage = " ".join([name, *map(argument_name, arguments)]).replace("|", "\\|")
        shown = [each for each in command.params if each not in arguments and not getattr(each, "hidden", False)]
        options = " ".join(map(_option, shown))
        yield f"| `{usage}` | {command.help.splitlines()[0]} | {options} |"


def _option(option) -> str:
    return "/".join(f"`{flag}`" for flag in (*option.opts, *option.secondary_opts))


def _settings() -> Iterator[str]:
    yield UNITS
    variable = "[environment variable](configuration.md#environment-variables)"
    yield f"Each setting has an {variable}, such as `IOTDB_LOCAL_IP`."
    for section in Section:
        yield f"\n**{section.value}**\n\n| setting | default | meaning |\n|---|---|---|"
        for item in fields(Settings):
            if item.metadata["section"] is section:
                default = str(item.default).lower() if isinstance(item.default, bool) else str(item.default)
                meaning = re.sub(r"'(iotdb-cluster [^']*)'", r"`\1`", item.metadata["meaning"])
                yield f"| `{item.name}` | {default.replace(',', ', ')} | {meaning} |"


def _codes() -> Iterator[str]:
    yield "200 means success. `Session` and the command line report the first number. IoTDB's clients since 1.0 get the"
    yield "current one, and so does [REST](ingest.md#rest), with the exceptions named there.\n"
    yield "| code | current | name | meaning |\n|---|---|---|---|"
    for code in StatusCode:
        if code is not StatusCode.SUCCESS_STATUS and (meaning := MEANINGS[code.name]):
            yield f"| {code.value} | {CODES[code].v1} | `{code.name}` | {meaning} |"


def exposition(directory: Path) -> str:
    """The response to GET /metrics of a node that has had a peer, tags, errors, a continuous query and a backup."""
    with running(new_nodes(directory, 2)) as nodes, gateway([node.client_address for node in nodes]) as http:
        with Session([nodes[0].client_address], dialect="current") as session:
            session.insert_row("root.a.d", 1, ["v"], [1.5])
            with suppress(RequestError):
                session.insert_row("root.a.d", 2, ["v"], ["not a number"])
            session.execute("CREATE CQ c BEGIN SELECT sum(v) INTO root.a.sums(v) FROM root.a.d GROUP BY(1h) END")
        Server(nodes[0].client_address).run("backup", directory / "backup")
        http.post("/write", "m v=1\nm", db="b")
        http.post("/write", "\n".join(f"part,serial={number} v=1" for number in range(20)), db="b")
        text = ""

        def is_complete() -> bool:
            nonlocal text
            text = http.get("/metrics").body.decode()
            reported = {*re.findall(r"(?m)^# HELP (\w+)", text), *RARE_METRICS}
            return METRICS.keys() <= {name.removeprefix("iotdb_") for name in reported}

        wait_for(is_complete, "the node reports every metric")
    return text


def _metrics(text: str) -> Iterator[str]:
    yield "GET `/metrics` returns these, in the format of Prometheus. The braces list the labels.\n"
    yield "| metric | meaning |\n|---|---|"
    meanings = dict(re.findall(r"(?m)^# HELP (\w+) (.*)", text))
    meanings |= {name: METRICS[name.removeprefix("iotdb_")] for name in RARE_METRICS}
    for name, meaning in sorted(meanings.items()):
        if not name.endswith("_created"):
            series = " ".join(re.findall(rf"(?m)^{name}(?:_count)?{{(.*)}}", text))
            labels = ",".join(sorted({*re.findall(r'(\w+)="', series), *RARE_METRICS.get(name, ())}))
            yield f"| `{name}{f'{{{labels}}}' if labels else ''}` | {meaning} |"


def _python_names() -> Iterator[str]:
    exported = ", ".join(f"`{name}`" for name in iotdb_cluster.__all__)
    yield "These names are public, and later releases keep them working:\n"
    yield f"- In `iotdb_cluster`: {exported}."
    yield "- The methods and attributes of these classes, unless their names begin with an underscore."
    yield "  The same holds for what they return, such as the result of a query and its pages."
    yield "- All classes in `iotdb_cluster.errors`. Catch `RequestError` for any request that failed."
    yield "- `DataType` in `iotdb_cluster.types.schema`."
    yield "- `thrift_directory` in `iotdb_cluster.protocol.wire.idl`.\n"
    yield "All other modules and names are internal, and may change in any release."
    yield "[Clients](clients.md#python) has examples."


def generated_files(metrics: str) -> dict[Path, str]:
    """The content that each generated file should have. `metrics` is the result of `exposition`."""
    sections = {
        "Commands": _commands(),
        "Settings": _settings(),
        "Status codes": _codes(),
        "Metrics": _metrics(metrics),
        "Python": _python_names(),
    }
    reference = "# Reference\n\n<!-- Generated by `make fix`. -->\n" + "".join(
        f"\n## {title}\n\n" + "\n".join(lines) + "\n" for title, lines in sections.items()
    )
    return {PROJECT / "docs" / "reference.md": reference, PROJECT / "conf" / "iotdb-cluster.yaml": as_yaml()}


if __name__ == "__main__":
    for name, content in stubs.stubs().items():
        (stubs.DIRECTORY / name).write_text(content, encoding="utf-8")
    with tempfile.TemporaryDirectory() as temporary:
        for file, content in generated_files(exposition(Path(temporary))).items():
            file.write_text(content, encoding="utf-8")
    gc.unfreeze()  # The nodes have frozen all objects, and DuckDB would report its own as leaks.
