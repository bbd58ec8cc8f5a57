"""The escapes that QuestDB's clients add to InfluxDB's line protocol.

These clients put a backslash before each backslash, line feed and carriage return, in tags as well as in strings. For
InfluxDB, such a backslash is mostly an ordinary character. So before the lines of these clients are parsed, each of the
three escapes is replaced by a *stand-in*: a surrogate that means nothing to the parser, and that decoding never yields.
"""

STAND_INS = "\ud800\ud801\ud802"
_ESCAPED_CHARACTERS = "\\\n\r"
_RESTORED = str.maketrans(STAND_INS, _ESCAPED_CHARACTERS)


def with_stand_ins(text: str) -> str:
    """Replace each of QuestDB's escapes in some lines by its stand-in."""
    # Pairs of backslashes go first, so that the second one of a pair escapes nothing.
    for character, stand_in in zip(_ESCAPED_CHARACTERS, STAND_INS, strict=True):
        text = text.replace(f"\\{character}", stand_in)
    return text


def has_stand_ins(text: str) -> bool:
    return not text.isascii() and any(map(text.__contains__, STAND_INS))


def restored(text: str) -> str:
    """Replace each stand-in by the character that the client has escaped."""
    return text.translate(_RESTORED) if has_stand_ins(text) else text
