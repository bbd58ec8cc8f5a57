"""Intervals as PostgreSQL writes them with the style `postgres`."""

import pyarrow as pa


def interval_text(value: pa.MonthDayNano) -> str:
    years = int(value.months / 12)
    parts = []
    follows_negative = False
    for count, unit in ((years, "year"), (value.months - 12 * years, "mon"), (value.days, "day")):
        if count:
            sign = "+" if follows_negative and count > 0 else ""
            parts.append(f"{sign}{count} {unit}{'' if count == 1 else 's'}")
            follows_negative = count < 0
    if value.nanoseconds or not parts:
        seconds, microseconds = divmod(abs(value.nanoseconds) // 1000, 1_000_000)
        sign = "-" if value.nanoseconds < 0 else "+" if follows_negative else ""
        fraction = f".{microseconds:06}".rstrip("0") if microseconds else ""
        parts.append(f"{sign}{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{fraction}")
    return " ".join(parts)
