"""Words for numbers in messages."""


def counted(count: int, noun: str) -> str:
    """`1 slot`, `2 slots`: for nouns with a regular plural."""
    return f"{count} {plural(count, noun)}"


def plural(count: int, noun: str) -> str:
    """`slot` or `slots`, for numbers that are formatted otherwise."""
    return noun if count == 1 else f"{noun}s"
