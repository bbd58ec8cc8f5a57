"""How a file is read: what the user has said about it, and what the import has found."""

import re
import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields
from typing import Any, Self

from iotdb_cluster.apps.import_export.importer.cells.time_patterns import in_basic_codes
from iotdb_cluster.apps.import_export.importer.fates import Fate
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages import wording
from iotdb_cluster.types.schema import DataType, LogicalType

STORED_AS = {**DataType.__members__, **{kind.name: kind.stored_as for kind in LogicalType}}
"""The names of all types that a column can have."""

PLAIN, TOOL, IOTDB = FORMS = ("plain", "tool", "iotdb")
"""The dialects of CSV: the usual one, that of IoTDB 0.10's tool, and that of later tools, which has backslashes."""
INFLUX = "influx"
"""The CSV of InfluxDB, whose series get the paths of line protocol. It is only read."""
IMPORT_FORMS = (*FORMS, INFLUX)

_SEPARATOR_NAMES = {"tab": "\t", "\\t": "\t", "space": " "}
_COLUMN_NUMBER = re.compile(r"#*([0-9]{1,8})")


@dataclass(slots=True, kw_only=True)
class ImportOptions:
    """What the user has said about a file. Whatever is empty is detected.

    A column is given by its heading or by its number, which counts from 1. `#3` is the third column even if
    another one has the heading `3`.
    """

    prefix: str = ""
    member: str = ""
    """The sheet of a workbook, or a pattern for the files in a zip archive."""
    encoding: str = ""
    form: str = ""
    separator: str = ""
    decimal: str = ""
    skip_lines: str = ""
    """The lines to leave out: a number of lines at the top, or ranges such as `3-4,90-`."""
    header_line: int = 0
    names: Sequence[str] = ()
    """Headings for a file that has none, or that replace its own."""
    skip_columns: Sequence[str] = ()
    time_columns: Sequence[str] = ()
    """The columns with the timestamp. Several columns are joined by a space, such as a date and a time of day."""
    time_format: str = ""
    time_zone: str = ""
    start_time: str = ""
    """The moment from which the time column counts, in the unit that `time_format` names.

    For a column of times of day, it is the date of the first row.
    """
    year: int = 0
    """The year of the first row, for a `time_format` that has none."""
    device_columns: Sequence[str] | None = None
    """The columns whose values are the nodes of the device below `prefix`.

    None means detect them; empty means there are none.
    """
    series_column: str = ""
    """The column that names the measurement of each row, in a file with one column of values."""
    types: Mapping[str, str] = field(default_factory=dict)
    """The type of each series that the user has chosen, by heading, by path, or by the last node of the path."""
    no_value: Sequence[str] = ()
    keep_last: bool = False
    """If True, rows may overwrite each other, and the last value of each timestamp is stored."""
    same_units: bool = False
    """If True, units that differ count as spellings of the same one, unless both are well known."""
    guard: bool = True
    """If True, remove the apostrophe that keeps a spreadsheet from running an exported string as a formula."""
    # `--resume` compares `as_text`, which must stay the same after an upgrade.
    keep_all: bool = field(default=False, repr=False)
    """If True, a row that would overwrite another one moves to the next free timestamp."""
    table: str = field(default="", repr=False)
    """The table without time that the file is stored as, such as `shop.machines`. Without it, the file has points."""
    replace: bool = field(default=False, repr=False)
    """If True, the file may replace an existing `table`."""

    def as_text(self) -> str:
        """Return a text that differs between any options with which the same files would give other points."""
        return f"{self!r} keep_all" if self.keep_all else repr(self)

    def __post_init__(self) -> None:
        self.separator = _SEPARATOR_NAMES.get(self.separator, self.separator)
        if len(self.separator.encode(errors="replace")) > 1 or self.separator in ('"', "\r", "\n", "\0"):
            raise ValueRefused(f"--separator '{shown(self.separator)}': pass one ASCII character, 'tab' or 'space'")
        if self.keep_all and self.keep_last:
            raise ValueRefused("--keep-last drops the rows that --keep-all keeps: pass only one of them")
        if self.replace and not self.table:
            raise ValueRefused("--replace is for a --table. To replace stored points, pass --overwrite")
        self.time_format = in_basic_codes(self.time_format)
        if self.decimal not in ("", ".", ","):
            raise ValueRefused(f"--decimal '{shown(self.decimal)}': pass '.' or ','")
        if self.form not in ("", *IMPORT_FORMS):
            raise ValueRefused(f"--form {shown(self.form)}: one of {', '.join(IMPORT_FORMS)} is needed")
        if not 0 <= self.year <= 9999 or 0 < self.year < 1000:
            raise ValueRefused(f"--year {self.year}: pass a year with four digits, such as 2024")
        for name, kind in self.types.items():
            if not name or kind.upper() not in STORED_AS:
                raise _not_a_type(f"{name}={kind}")
        self.types = {name: kind.upper() for name, kind in self.types.items()}

    @classmethod
    def from_json(cls, given: Mapping[str, Any]) -> Self:
        """Read options from an untrusted JSON object. Raises `ValueRefused`."""
        defaults = asdict(cls())
        for key, value in given.items():
            if key not in defaults:
                raise ValueRefused(f"an import has no option '{shown(key)}'; it has {', '.join(defaults)}")
            kind = list if isinstance(defaults[key], tuple | None) else type(defaults[key])
            items = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
            if value is not None and (type(value) is not kind or not all(isinstance(each, str) for each in items)):
                raise ValueRefused(f"the option '{key}' must be a {kind.__name__}, not {shown(repr(value))}")
        return cls(**{key: value for key, value in given.items() if value is not None})


@dataclass(slots=True, kw_only=True)
class Layout(ImportOptions):
    """How one file is read: the options with the detected values filled in, and a summary of its content.

    It contains only plain values.
    """

    file: str
    given: Sequence[str] = ()
    """The names of the options that the user has set, such as `time_zone`."""
    format: str = ""
    """The format of the file in words, such as `CSV`, `Parquet` or `JSON in gzip`."""
    headings: Sequence[str] = ()
    data_line: int = 0
    """The first line after the headings and their units."""
    time_above: str = ""
    """A time that the lines above the headings state. It may be the start of a measurement."""
    zone_above: str = ""
    """The time zone that the lines above the headings state, as they spell it."""
    zone_mentions: Sequence[str] = ()
    """The texts of the file that seem to concern its time zone, and that must agree with `time_zone`."""
    other_zone: tuple[str, str] | None = None
    """A heading that may mean another zone than `time_zone`, and that zone."""
    is_zone_assumed: bool = False
    """True if `time_zone` is only the default, and nothing in the file has confirmed it."""
    zone_column: str = ""
    """A column with the zone or offset of each local time. It is a series, too, unless it is among `time_columns`."""
    half_column: str = ""
    """A column with AM or PM for each time. It is a series, too."""
    fraction_unit: str = ""
    """If set, the last time column has the fraction of the second in this unit, such as `ms`."""
    fraction_column: str = ""
    """A column that is stored as a series, although it may have the fraction of the second."""
    date_form_above: str = ""
    """The form of dates that the lines above the headings state, such as `dd.mm.yyyy`."""
    is_order_open: bool = False
    """True if the dates fit several orders of day, month and year. `time_format` has one of them, with a doubt."""
    units: Sequence[str] = ()
    """The cells of the row of units, by the position of their column."""
    is_of_influxdb: bool = False
    """The table is CSV of InfluxDB, so its rows have a measurement and tags."""
    is_own_export: bool = False
    """The file is CSV or JSON of `export`, which writes no placeholders for gaps, so even NaN is a value."""
    has_empty_strings: bool = False
    """In this CSV file, `""` is an empty string, and only a cell without quotes can be a gap."""
    group_key: Sequence[str] = ()
    """The columns of strings that the annotation `#group` of Flux marks. Their values tell the series apart."""
    result_column: str = ""
    """The column that names the Flux result of each row. Different results must not share a series."""
    has_only_clock: bool = False
    """The time column has times of day, and `start_time` has the date of the first one."""
    emptied_lines: int = 0
    """The number of lines that `skip_lines` leaves out."""
    lines: dict[Fate, int] = field(default_factory=dict)
    """The number of lines that are stored, refused or skipped, by `Fate`, provided that the cluster refuses none."""
    account: str = ""
    """The counts of `lines` in words, for the user."""
    rows: int = 0
    first: str = ""
    """The earliest time."""
    last: str = ""
    has_local_times: bool = False
    """Some times have no offset, so `time_zone` matters."""
    devices: int = 0
    """The number of devices that the rows name."""
    below: str = ""
    """The longest path that all devices of the file are below."""
    column_types: dict[str, list[str]] = field(default_factory=dict)
    """By heading: the types of the column's series. A column without values has none."""
    notes: list[str] = field(default_factory=list)
    """Remarks on how the file is stored. They do not stop the import."""
    doubts: list[str] = field(default_factory=list)
    """The reasons why a time, value or name may be wrong, each with the option that decides. They stop the import."""
    preview: dict[str, list[Any]] = field(default_factory=dict)
    """The first rows as they will be stored: `columns` has the headings, and `rows` a list of strings for each row."""

    @classmethod
    def of(cls, file: str, options: ImportOptions) -> Self:
        values = {each.name: getattr(options, each.name) for each in fields(ImportOptions)}
        # An empty list of device columns says that there are none.
        given = [name for name, value in values.items() if value or (name == "device_columns" and value is not None)]
        return cls(file=file, given=given, **values)

    def doubt(self, text: str, *, settled_by: str) -> None:
        """Record a doubt. If the user has set the option `settled_by`, it is only a note."""
        (self.notes if settled_by in self.given else self.doubts).append(text)

    @property
    def has_quotes(self) -> bool:
        """True if quotes keep a separator or a line break inside a cell."""
        return self.form not in (TOOL, IOTDB)

    @property
    def stored_nan(self) -> str:
        """The string that stands for a stored NaN, or "" if NaN marks a gap, as it does in most files."""
        spelling = "NaN" if self.form == IOTDB else "nan" if self.is_own_export else ""
        return "" if "nan" in map(str.lower, self.no_value) else spelling

    def unit_at(self, place: int) -> str:
        return self.units[place] if place < len(self.units) else ""

    def place_of(self, name: str, option: str) -> int:
        """Find the position of a column that an option names by heading or number. Raises `ValueRefused`."""
        if name in self.headings:
            return self.headings.index(name)
        number = _COLUMN_NUMBER.fullmatch(name)
        if number and 0 < int(number[1]) <= len(self.headings):
            return int(number[1]) - 1
        raise ValueRefused(f"{option}: {self.file} has no column '{shown(name)}'; it has {listed(self.headings)}")

    def column_names(self) -> list[str]:
        """Name each column as `name_of` does."""
        counts = Counter(self.headings)
        return [name if name and counts[name] == 1 else self.number_of(at) for at, name in enumerate(self.headings)]

    def name_of(self, place: int) -> str:
        """Name a column so that `place_of` finds it: by its heading if that is unique, and otherwise by its number."""
        heading = self.headings[place]
        return heading if heading and self.headings.count(heading) == 1 else self.number_of(place)

    def number_of(self, place: int) -> str:
        """Return a column's number as a string, with `#` in front if `place_of` would take it for a heading."""
        number = str(place + 1)
        while number in self.headings:
            number = f"#{number}"
        return number

    def skipping(self, place: int) -> str:
        """Return the command-line option that leaves a column out, for a message."""
        return f"--skip-column {shlex.quote(self.number_of(place))}"


def time_options(names: Sequence[str]) -> str:
    """Return the command-line options that take the time from these columns, for a message."""
    return " ".join(f"--time-column {quoted(name)}" for name in names)


def parse_types(text: str) -> dict[str, str]:
    """Parse `name=TYPE,...` into types by name. A name may contain commas. Raises `ValueRefused`."""
    types, part = {}, ""
    for piece in text.split(","):
        part = f"{part},{piece}" if part.strip() else piece
        if "=" in piece:
            name, _, kind = part.strip().rpartition("=")
            types[name], part = kind, ""
    if part.strip():
        raise _not_a_type(part.strip())
    return types


def _not_a_type(part: str) -> ValueRefused:
    return ValueRefused(f"--types: '{shown(part)}' is not name=TYPE with a TYPE out of {', '.join(STORED_AS)}")


printable = wording.printable


def shown(text: str) -> str:
    """Shorten a user's text and make it printable, for a message."""
    return printable(text[:60])


def quoted(text: str) -> str:
    """Quote the value of an option in a message, so that it can be pasted into a shell."""
    return "'" + printable(text).replace("'", "'\\''") + "'"


def types_option(name: str, type_name: str) -> str:
    """Return the command-line option that gives a type to a column or series, for a message."""
    return f"--types {quoted(f'{name}={type_name}')}"


def listed(names: Sequence[str]) -> str:
    """Join the first ten names with commas, for a message."""
    return ", ".join(map(shown, names[:10]))
