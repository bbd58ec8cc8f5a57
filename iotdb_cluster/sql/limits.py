"""The size limits of a statement, which bound the time and the memory needed to parse any text."""

MAX_STATEMENT_CHARACTERS = 4 << 20
"""The maximum length of a statement. A single string in an INSERT may be nearly as long."""

MAX_TOKENS = 6_000
"""The maximum number of tokens in a statement. A name, a number, a string, a timestamp or a sign is one token."""

MAX_TOKENS_OF_ROWS = 300_000
"""The maximum number of tokens in an INSERT, except for clients of IoTDB 0.10, to which `MAX_TOKENS` applies.

A value and its comma are two tokens, so this is enough for 10,000 rows of 12 measurements.
"""

MAX_WORD_CHARACTERS = 2_048
"""The maximum length of a token that is a name, an integer or a duration."""

MAX_DEPTH = 128
"""The maximum nesting depth of parentheses, function calls, unary operators and CASE. The parser recurses this deep."""

MAX_PATHS = 2_000
"""The maximum number of paths in one list of a SELECT, FROM or DELETE, for clients of IoTDB 0.10 (strict sessions)."""

MAX_CACHED_STATEMENTS = 1_000

MAX_CACHED_CHARACTERS = 2_000
"""The maximum length of a cached statement. Together with `MAX_CACHED_STATEMENTS`, it limits the cache's memory."""
