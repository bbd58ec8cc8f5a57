"""A decorator for small immutable classes of which many are created for each row."""

from dataclasses import dataclass, field
from typing import dataclass_transform


@dataclass_transform(frozen_default=True, order_default=False, field_specifiers=(field,))
def value[T](cls: type[T]) -> type[T]:
    """Make a class a hashable dataclass with slots, which only the type checker treats as frozen.

    Creating an object takes a quarter of the time that it takes with `dataclass(frozen=True, slots=True)`.
    """
    return dataclass(slots=True, unsafe_hash=True)(cls)
