"""Refuses an import in which a word such as `MM` or `error` would turn a series of numbers into a TEXT series.

A note would come too late, because a series keeps its type.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.apps.import_export.importer.cells import values as kind
from iotdb_cluster.apps.import_export.importer.columns import ValueColumn
from iotdb_cluster.apps.import_export.importer.layout import TOOL, quoted, shown, types_option
from iotdb_cluster.apps.import_export.importer.series.series_types import given_type, type_for
from iotdb_cluster.apps.import_export.importer.survey import WORDS_MAX, ImportProfile
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import path_text

_FEW_WORDS = 3
_VALUES_PER_STRAY = 9
"""With at least this many numbers or booleans per string, the strings of a series are strays, however varied."""


@dataclass(slots=True)
class _Mixture:
    """The numbers and words that all files together have for one series."""

    name: str
    """The name by which --types refers to the series."""
    where: str = ""
    """The file and the column of its first word."""
    words: list[str] = field(default_factory=list)
    has_values: bool = False
    """True if the series has numbers or booleans."""
    has_mostly_values: bool = False
    is_text_anyway: bool = False
    has_prose: bool = False
    """True if the series has too many or too long strings to list them all in `words`."""
    value_count: int = 0
    string_count: int = 0

    @property
    def is_spoiled(self) -> bool:
        if self.is_text_anyway or not self.has_values or not self.words:
            return False
        if self.has_prose:
            return self.value_count >= _VALUES_PER_STRAY * self.string_count
        has_few = len(self.words) == 1 or (self.has_mostly_values and len(self.words) <= _FEW_WORDS)
        return has_few or self.value_count > self.string_count


def check_words(surveys: Sequence[ImportProfile], existing: Collection[str]) -> None:
    """Raise `ValueRefused` if a new series without a given type would become TEXT only because of a few words."""
    spoiled = [each for each in _mixtures(surveys, existing) if each.is_spoiled]
    if not spoiled:
        return
    first = spoiled[0]
    words = list(dict.fromkeys(word for each in spoiled for word in each.words))[:WORDS_MAX]
    others = f", and {len(spoiled) - 1:,} more" if len(spoiled) > 1 else ""
    nulls = " ".join(f"--null {quoted(word)}" for word in words)
    if first.has_prose:
        nulls = f"{types_option(first.name, 'DOUBLE')} --bad-rows FILE"
    raise ValueRefused(
        f"{first.where}: '{shown(first.words[0])}' among its values would make the series TEXT{others}. If it stands "
        f"for no value, pass {nulls}; to store strings, pass {types_option(first.name, 'TEXT')}. "
        "Nothing was written"
    )


def _mixtures(surveys: Sequence[ImportProfile], existing: Collection[str]) -> Collection[_Mixture]:
    mixtures: dict[str, _Mixture] = {}
    for survey in surveys:
        layout = survey.reader.layout
        for column, key, kinds in _detected(survey):
            series = column.series_of(survey.reader.keys[key])
            if series in existing:
                continue
            found = survey.columns[column]
            at = found.keys.searchsorted(key)
            name = series if len(survey.reader.keys) > 1 else column.heading
            mixture = mixtures.setdefault(series, _Mixture(name))
            without_words = type_for(kinds & ~kind.TEXT, layout.separator, layout.decimal)
            mixture.is_text_anyway |= without_words == "TEXT"
            mixture.has_prose |= bool(found.has_prose[at])
            mixture.value_count += int(found.counts[at, 0])
            mixture.string_count += int(found.counts[at, 1])
            mixture.has_values |= bool(without_words)
            mixture.has_mostly_values |= found.odd is not None
            words = found.words.get(key) or ([found.odd[1]] if found.odd and found.has_prose[at] else [])
            if words and not mixture.words:
                mixture.where = f"{layout.file}, column '{shown(column.heading)}'"
                if name == series:
                    mixture.where += f" of {path_text(series)}"
                if found.odd and found.odd[1].strip() == words[0]:
                    mixture.where += f", {survey.reader.table.unit} {found.odd[0]}"
            mixture.words += [word for word in words if word not in mixture.words]
    return mixtures.values()


def _detected(survey: ImportProfile) -> Iterator[tuple[ValueColumn, int, int]]:
    """Yield each series whose type is detected from its strings, except in a file of `--form tool`.

    Each comes as its column, its position in `Reader.keys`, and the bit flags that describe its strings.
    """
    if survey.reader.layout.form == TOOL:
        return  # The tool marks strings by quotes, so they are meant as strings.
    for column in survey.columns:
        for key, kinds in survey.kinds(column).items():
            if not column.declared and not given_type(survey, column, key):
                yield column, key, kinds
