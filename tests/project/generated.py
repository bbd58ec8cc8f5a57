"""Generates the reference page and the shipped configuration file. `make fix` runs this module."""

import re
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import fields
from pathlib import Path

import typer.main

from iotdb_cluster.cli.main import app
from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.__main__ import app as demo
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.gateway.__main__ import app as gateway_command
from iotdb_cluster.node.config_text import UNITS, as_yaml
from iotdb_cluster.services.current.status import CODES
from iotdb_cluster.settings import Section, Settings
from tests.gateway.rig import gateway
from tests.nodes.rig import new_nodes, running, wait_for
from tests.project.pages import PROJECT

MEANINGS = {
    "STILL_EXECUTING_STATUS": "Another change of nodes is running. Retry.",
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
    "NO_LEADER": "No leader, or too busy. Nothing was done; retry.",
    "UNSUPPORTED_OPERATION": "Not supported.",
    "NODE_READ_ONLY": "The node stops or is leaving. Nothing was done; retry on another one.",
}
"""Of every error code; None for those that a node never sends."""


def commands() -> dict:
    """All subcommands by name, with their options."""
    own_programs = {"demo": demo, "gateway": gateway_command}
    return dict(typer.main.get_command(app).commands) | {
        name: typer.main.get_command(program) for name, program in own_programs.items()
    }


def _flags_of(option):
    """Of `--x/--no-x`, the negative flag is listed, unless neither is the default."""
    return option.opts if option.default is None else option.secondary_opts or option.opts


def _commands() -> Iterator[str]:
    yield "`iotdb-cluster COMMAND --help` explains the options.\n\n| command | purpose | options |\n|---|---|---|"
    for name, command in commands().items():
        arguments = [each for each in command.params if each.param_type_name == "argument"]
        usage = " ".join([name, *map(_argument, arguments)]).replace("|", "\\|")
        options = (max(_flags_of(each), key=len) for each in command.params if each not in arguments)
        yield f"| `{usage}` | {command.help.splitlines()[0]} | {' '.join(f'`{each}`' for each in options)} |"


def _argument(argument) -> str:
    name = (argument.metavar or argument.name.upper()).removesuffix("...") + "..." * (argument.nargs < 0)
    return name if argument.required else f"[{name}]"


def _settings() -> Iterator[str]:
    yield UNITS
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


def _metrics(directory: Path) -> Iterator[str]:
    """What a node reports once it has had a peer, a write and an error."""
    with running(new_nodes(directory, 2)) as nodes, gateway([node.client_address for node in nodes]) as http:
        with Session([nodes[0].client_address]) as session:
            session.insert_row("root.a.d", 1, ["v"], [1.5])
            with suppress(RequestError):
                session.insert_row("root.a.d", 2, ["v"], ["not a number"])
        http.post("/write", "m v=1\nm", db="b")
        text = ""

        def is_complete() -> bool:
            nonlocal text
            text = http.get("/metrics").body.decode()
            return "peer_round_trip" in text and "quorum_seconds" in text

        wait_for(is_complete, "the peer responds")
    yield "| metric | meaning |\n|---|---|"
    for name, meaning in sorted(re.findall(r"(?m)^# HELP (\w+) (.*)", text)):
        if not name.endswith("_created"):
            series = " ".join(re.findall(rf"(?m)^{name}(?:_count)?{{(.*)}}", text))
            labels = ",".join(sorted(set(re.findall(r'(\w+)="', series))))
            yield f"| `{name}{f'{{{labels}}}' if labels else ''}` | {meaning} |"


def generated_files(directory: Path) -> dict[Path, str]:
    """The content that each generated file should have. `directory` is for temporary nodes."""
    sections = {
        "Commands": _commands(),
        "Settings": _settings(),
        "Status codes": _codes(),
        "Metrics": _metrics(directory),
    }
    reference = "# Reference\n\n<!-- Generated by `make fix`. -->\n" + "".join(
        f"\n## {title}\n\n" + "\n".join(lines) + "\n" for title, lines in sections.items()
    )
    return {PROJECT / "docs" / "reference.md": reference, PROJECT / "conf" / "iotdb-cluster.yaml": as_yaml()}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        for file, content in generated_files(Path(temporary)).items():
            file.write_text(content, encoding="utf-8")
