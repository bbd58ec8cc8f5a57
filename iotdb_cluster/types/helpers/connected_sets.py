"""Divides items into the sets that common keys connect."""

from collections.abc import Callable, Hashable, Iterable, Sequence


def connected_sets[T, Key: Hashable](
    items: Sequence[T], keys_of: Callable[[T], Iterable[Key]]
) -> list[tuple[list[T], set[Key]]]:
    """Split items into as many sets as possible such that no two sets share a key. Return each set with its keys.

    The items of a set keep their order, and the sets are in the order of their last items.
    """
    sets: list[tuple[list[int], set[Key]]] = []
    for place, item in enumerate(items):
        places = [place]
        keys = set(keys_of(item))
        unrelated: list[tuple[list[int], set[Key]]] = []
        for other_places, other_keys in sets:
            if keys.isdisjoint(other_keys):
                unrelated.append((other_places, other_keys))
            else:
                places += other_places
                keys |= other_keys
        sets = [*unrelated, (places, keys)]
    return [([items[place] for place in sorted(places)], keys) for places, keys in sets]
