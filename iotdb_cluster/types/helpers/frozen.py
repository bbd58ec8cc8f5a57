"""A decorator for small immutable classes of which many are created for each row."""

from dataclasses import dataclass
from typing import TypeVar, dataclass_transform

T = TypeVar("T")


@dataclass_transform(frozen_default=True, order_default=False)
def value(cls: type[T]) -> type[T]:
    """Like `dataclass(frozen=True, slots=True)`, but only the type checker refuses changes.

    So creating an object takes a quarter of the time.
    """
    return dataclass(slots=True, unsafe_hash=True)(cls)
