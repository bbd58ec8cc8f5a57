"""Parses the settings of a YAML or Java properties file, in the styles in which people write them.

A setting's type decides how its value is read. So `password: 0123` and `time_zone: +10:00` are strings as typed.
"""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, ClassVar

import javaproperties
import yaml

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.settings import FIELDS, similar_name
from iotdb_cluster.types.helpers.placeholders import placeholder_hint

RENAMED = {"consistency_level": "read_consistency"}
"""Settings of IoTDB 0.10, in lower case, that have another name here."""

WITHOUT_EFFECT = frozenset(
    {
        "enable_thrift_compression",
        "log_deletion_check_interval_second",
        "max_number_of_logs",
        "max_removed_log_size",
        "query_time_out_sec",
        "use_batch_in_catch_up",
    }
)
"""Settings of IoTDB 0.10 or of an earlier release, in lower case, that are accepted but have no effect."""

QUOTES_HINT = "put a value with special characters in quotes"

_MAX_DEPTH = 10
"""How deeply the values of a YAML file may be nested. The library recurses this deep, and no setting needs it."""
_MAX_ALIASES = 100
"""How often a YAML file may repeat a value by an alias (`*name`), which costs few bytes however long the value is."""


def is_properties(file: Path) -> bool:
    return file.suffix.lower() == ".properties"


def settings_in(file: Path, data: bytes, notices: list[str]) -> dict[str, Any]:
    """The settings in the content of a file, whose name tells its format. Raises `StartRefused`."""
    return (from_properties if is_properties(file) else from_yaml)(data, notices)


def from_yaml(data: bytes, notices: list[str]) -> dict[str, Any]:
    """The settings in a YAML file. Those without effect are added to `notices`. Raises `StartRefused`."""
    try:
        found = yaml.load(data, Loader=_StringLoader)
    except yaml.reader.ReaderError as error:
        line = _line_at(data, error.position)
        raise StartRefused(f"line {line} is not UTF-8, or has a control character; save the file as UTF-8") from error
    except yaml.MarkedYAMLError as error:
        if (place := data.find("\N{NO-BREAK SPACE}".encode())) >= 0:
            raise StartRefused(f"line {_line_at(data, place)} has a no-break space; type a plain one") from error
        # The library's own message quotes the line, which may hold a secret.
        marks = sorted({mark.line + 1 for mark in (error.context_mark, error.problem_mark) if mark})
        raise StartRefused(
            f"line {' to '.join(map(str, marks))} is not YAML: {error.problem}; write 'setting: value' without tabs or "
            f"indentation, and {QUOTES_HINT}"
        ) from error
    except yaml.YAMLError as error:
        raise StartRefused(f"is not YAML: {' '.join(str(error).split())}") from error
    if not isinstance(found, dict | None):
        raise StartRefused("must be lines of 'setting: value', with a space after the colon")
    values: dict[str, Any] = {}
    for key, value in (found or {}).items():
        if key in WITHOUT_EFFECT:
            notices.append(f"{key} = {str(value).lower()}: has no effect here")
        elif key not in FIELDS:
            raise StartRefused(f"{key}: there is no such setting{similar_name(str(key), FIELDS)}")
        elif value is None:
            raise StartRefused(f"{key}: has no value; remove the line, or {QUOTES_HINT}")
        elif key == "seed_nodes" and isinstance(value, list):
            values[key] = ",".join(map(str, value))
        elif isinstance(value, list | dict):
            raise StartRefused(f"{key}: takes a single value; {QUOTES_HINT}")
        else:
            values[key] = value_of(key, key, value) if isinstance(value, str) else value
    return values


def from_properties(data: bytes, notices: list[str]) -> dict[str, Any]:
    """The settings in a Java properties file. Those without effect are added to `notices`. Raises `StartRefused`."""
    values: dict[str, Any] = {}
    for key, value in _properties(data):
        name = RENAMED.get(key.lower(), key.lower())
        if name in WITHOUT_EFFECT:
            notices.append(f"{key} = {value}: has no effect here")
        elif name not in FIELDS:
            raise StartRefused(f"{key} = {value}: there is no such setting{similar_name(name, FIELDS)}")
        elif name == "seed_nodes":
            # IoTDB 0.10 skips empty parts of the list.
            values[name] = ",".join(part.strip() for part in value.split(",") if part.strip())
        else:
            values[name] = _converted(key, name, value)
    return values


def value_of(key: str, name: str, text: str) -> object:
    """Convert the text of the setting `name`, from a YAML file or a variable, to its type. Raises `StartRefused`.

    `key` is the setting as the user spelled it, for the error message.
    """
    return _converted(key, name, _plain(name, text))


def _line_at(data: bytes, place: int) -> int:
    return data.count(b"\n", 0, place) + 1


def _converted(key: str, name: str, value: str) -> object:
    """Convert a text to the type of the setting `name`.

    `key` is the setting's spelling in the file, for error messages.
    """
    kind, check = type(FIELDS[name].default), FIELDS[name].metadata["check"]
    bare = value.strip()
    if kind is int:
        if re.fullmatch(r"[+-]?[0-9]{1,30}", bare) is None:
            raise StartRefused(f"{key} = {value!r}: must be a whole number{placeholder_hint(value)}")
        return int(bare)
    if kind is bool:
        if bare.lower() not in ("true", "false"):
            raise StartRefused(f"{key} = {value!r}: must be true or false{placeholder_hint(value)}")
        return bare.lower() == "true"
    # Only an invalid value is adjusted, such as `INFO`. Case and spaces count in a password.
    return next((each for each in (value, bare, bare.lower()) if check is None or not check(each)), value)


def _plain(name: str, value: str) -> str:
    """Convert YAML's other spellings of booleans and numbers (`yes`, `1_000`, `0x10`) to their usual form."""
    kind: type = type(FIELDS[name].default)
    if kind is bool or name == "open_cluster_ports":
        return str(yaml.SafeLoader.bool_values.get(value.lower(), value))
    if kind is int and re.fullmatch(r"0x[0-9A-Fa-f]+|[1-9][0-9_]{0,30}", value):
        return str(int(value.replace("_", ""), 0))
    return value


class _StringLoader(yaml.SafeLoader):
    """Reads untagged scalars but null as strings, and rejects a duplicate key, which YAML libraries silently drop.

    It also rejects the nesting and the aliases with which a small file would take much time or memory.
    """

    yaml_implicit_resolvers: ClassVar[dict[str | None, list[tuple[str, re.Pattern[str]]]]] = {  # type: ignore[misc]
        first: [(tag, pattern) for tag, pattern in resolvers if tag.endswith(":null")]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }

    _depth = 0
    _alias_count = 0

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        event = self.peek_event()  # type: ignore[no-untyped-call]
        line = event.start_mark.line + 1
        if self._depth > _MAX_DEPTH:
            raise StartRefused(f"line {line} is nested more than {_MAX_DEPTH} levels deep; write 'setting: value'")
        self._depth += 1
        node = super().compose_node(parent, index)
        self._depth -= 1
        if isinstance(event, yaml.AliasEvent):
            self._alias_count += 1
            if not isinstance(node, yaml.ScalarNode):
                raise StartRefused(f"line {line} has an alias of a list or mapping; an alias may only repeat one value")
            if self._alias_count > _MAX_ALIASES:
                raise StartRefused(f"line {line}: the file has more than {_MAX_ALIASES} aliases; write the values out")
        return node

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[object, object]:
        keys = Counter(str(self.construct_object(key, deep=True)) for key, _ in node.value)
        for key, count in keys.items():
            if count > 1:
                raise StartRefused(f"{key}: is set twice")
        return super().construct_mapping(node, deep=deep)


def _properties(data: bytes) -> Iterator[tuple[str, str]]:
    """Yield the keys and values of a properties file in order. Comments may have any encoding, settings need UTF-8.

    Unlike Java, this drops the spaces at the end of a value, which would silently name another `data_dir`.
    """
    try:
        pairs = javaproperties.loads(data.decode("utf-8-sig", "replace"), object_pairs_hook=list)
    except javaproperties.InvalidUEscapeError as error:
        raise StartRefused("a value has \\u without four hexadecimal digits; write a backslash as \\\\") from error
    for key, value in pairs:
        if "\N{REPLACEMENT CHARACTER}" in key + value:
            raise StartRefused(f"{key!r} or its value is not UTF-8; save the file as UTF-8")
        yield key, value.rstrip(" \t\f")
