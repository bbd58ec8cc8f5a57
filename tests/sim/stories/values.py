"""The values of a story. A step names only a number, from which its values follow for any type."""

import math
from random import Random

TYPES = ("BOOLEAN", "INT32", "INT64", "FLOAT", "DOUBLE", "TEXT")
NUMBERS = ("INT32", "INT64", "FLOAT", "DOUBLE")

_ODD = {
    "BOOLEAN": (False,),
    "INT32": (0, 2**31 - 1, -(2**31)),
    "INT64": (0, 2**53 + 1, 2**63 - 1),
    "FLOAT": (-0.0, 2.0**-8, math.nan, math.inf),
    "DOUBLE": (-0.0, math.pi, 1e300, math.nan, -math.inf),
    "TEXT": ("", "é", "long" * 40),
}


def draw_value(random: Random, data_type, *, is_odd):
    """Usual values are those of sensors, which files store as scaled integers. Odd ones prevent that."""
    if is_odd and random.random() < 0.3:
        return random.choice(_ODD[data_type])
    number = random.randint(-200, 999)
    match data_type:
        case "BOOLEAN":
            return number % 2 == 1
        case "FLOAT":
            return number / 4
        case "DOUBLE":
            return number / 100
        case "TEXT" if is_odd and number % 3 == 0:
            # One of these is more than a row group, and than all that a job may hold, under the smallest limits.
            return f"v{number}" * 400
        case "TEXT":
            return f"v{number}"
    return number


def is_finite(value):
    return not isinstance(value, float) or math.isfinite(value)


def exactly_as(data_type, number):
    """A number in another type of numbers, or None if that type cannot hold it."""
    if not is_finite(number):
        return number if data_type in ("FLOAT", "DOUBLE") else None
    match data_type:
        case "INT32" | "INT64":
            limit = 2 ** (int(data_type.removeprefix("INT")) - 1)
            return int(number) if number == int(number) and -limit <= number < limit else None
        case "FLOAT" if abs(number) > 1e38 or math.frexp(number)[0] * 2**24 % 1:
            return None
    return float(number) if float(number) == number else None
