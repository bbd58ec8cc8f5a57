"""SELECT as data: what is asked, and its text."""

from collections.abc import Iterator
from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Compare:
    """`path op constant`; the path `time` is the time of the row, one from `root` a series, others are suffixes."""

    path: str
    op: str
    constant: str

    def __str__(self) -> str:
        return f"{self.path} {self.op} {self.constant}"


@dataclass(frozen=True)
class Not:
    term: Condition

    def __str__(self) -> str:
        return f"not({self.term})"


@dataclass(frozen=True)
class Both:
    left: Condition
    right: Condition

    def __str__(self) -> str:
        return f"({self.left}) and ({self.right})"


@dataclass(frozen=True)
class Either:
    left: Condition
    right: Condition

    def __str__(self) -> str:
        return f"({self.left}) or ({self.right})"


@dataclass(frozen=True)
class Between:
    """`path between least and greatest`, both included."""

    path: str
    least: str
    greatest: str

    def __str__(self) -> str:
        return f"{self.path} between {self.least} and {self.greatest}"

    @property
    def meaning(self) -> Both:
        return Both(Compare(self.path, ">=", self.least), Compare(self.path, "<=", self.greatest))


Condition = Compare | Between | Not | Both | Either


@dataclass(frozen=True)
class Item:
    """A path, or a function of it."""

    path: str
    function: str = ""

    def __str__(self) -> str:
        return self.label(self.path)

    def label(self, path: str) -> str:
        return f"{self.function}({path})" if self.function else path


@dataclass(frozen=True)
class Windows:
    """GROUP BY([start, end], length, step), in milliseconds, days or local hours; without the end if it is `open`."""

    start: int
    end: int
    length: int
    step: int
    open: bool = False
    unit: str = "ms"

    def __str__(self) -> str:
        end = f"{self.end})" if self.open else f"{self.end}]"
        clause = "group by local time" if self.unit == "h" else "group by"
        return f"{clause}([{self.start}, {end}, {self.length}{self.unit}, {self.step}{self.unit})"

    @property
    def last(self) -> int:
        """The last time that a window can have."""
        return self.end - 1 if self.open else self.end


@dataclass(frozen=True)
class FillRule:
    """`type[method, before, after]`; None where there is no bound."""

    data_type: str
    method: str
    before: int | None = None
    after: int | None = None

    def __str__(self) -> str:
        bounds = "".join(f", {bound}ms" for bound in (self.before, self.after) if bound is not None)
        return f"{self.data_type}[{self.method}{bounds}]"


@dataclass(frozen=True)
class Select:
    """A SELECT; `fill` goes with a `where` of `time = t`, `last` is SELECT LAST."""

    items: tuple[Item, ...]
    prefixes: tuple[str, ...]
    where: Condition | None = None
    windows: Windows | None = None
    fill: tuple[FillRule, ...] = ()
    limit: int | None = None
    offset: int = 0
    series_limit: int | None = None
    series_offset: int = 0
    by_device: bool = False
    aligned: bool = True
    last: bool = False

    def __str__(self) -> str:
        parts = ["select last" if self.last else "select", ", ".join(map(str, self.items))]
        parts.append(f"from {', '.join(self.prefixes)}")
        if self.where is not None:
            parts.append(f"where {self.where}")
        if self.windows is not None:
            parts.append(str(self.windows))
        if self.fill:
            parts.append(f"fill({', '.join(map(str, self.fill))})")
        if self.limit is not None:
            parts.append(f"limit {self.limit}")
        if self.offset:
            parts.append(f"offset {self.offset}")
        if self.series_limit is not None:
            parts.append(f"slimit {self.series_limit}")
        if self.series_offset:
            parts.append(f"soffset {self.series_offset}")
        if self.by_device:
            parts.append("group by device")
        if not self.aligned:
            parts.append("disable align")
        return " ".join(parts)


def simpler(select: Select) -> Iterator[Select]:
    """The same SELECT with one thing less, the largest things first."""
    for less in ("windows", "limit", "series_limit"):
        if getattr(select, less) is not None:
            offset = {"limit": {"offset": 0}, "series_limit": {"series_offset": 0}}.get(less, {})
            yield replace(select, **{less: None}, **offset)
    for less in ("by_device", "last", "offset", "series_offset"):
        if getattr(select, less):
            yield replace(select, **{less: type(getattr(select, less))()})
    if not select.aligned:
        yield replace(select, aligned=True)
    if select.fill:
        yield replace(select, fill=())
    else:
        yield from (replace(select, where=where) for where in _simpler_condition(select.where))
    for name in ("items", "prefixes", "fill"):
        parts = getattr(select, name)
        for at in range(len(parts) if len(parts) > 1 else 0):
            yield replace(select, **{name: parts[:at] + parts[at + 1 :]})


def _simpler_condition(condition: Condition | None) -> Iterator[Condition | None]:
    if condition is None:
        return
    yield None
    match condition:
        case Not(term):
            yield term
            yield from (Not(less) for less in _simpler_condition(term) if less is not None)
        case Both(left, right) | Either(left, right):
            yield left
            yield right
            kind = type(condition)
            yield from (kind(less, right) for less in _simpler_condition(left) if less is not None)
            yield from (kind(left, less) for less in _simpler_condition(right) if less is not None)
