"""Limits of a statement. They bound the time and the memory to parse any text."""

MAX_STATEMENT_CHARACTERS = 4 << 20
"""Characters of a statement. A single string in an INSERT may be nearly as long."""

MAX_TOKENS = 6_000
"""Tokens of a statement. A name, a number, a string, a time or a sign is one token."""

MAX_TOKENS_OF_ROWS = 300_000
"""Tokens of an INSERT. A value and its comma are two, so this is enough for 10,000 rows of 12 measurements."""

MAX_WORD_CHARACTERS = 2_048
"""Characters of a name, a number or a duration."""

MAX_DEPTH = 128
"""Depth of parentheses. Functions that walk a condition recurse this deep."""

MAX_PATHS = 2_000
"""Paths in one list of a SELECT, FROM or DELETE, in a strict session."""

MAX_CACHED_STATEMENTS = 1_000

MAX_CACHED_CHARACTERS = 2_000
"""Longer statements are not cached. With the number above, this limits the memory of the cache."""
