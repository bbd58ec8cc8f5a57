"""Limits on untrusted messages."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Limits:
    """Limits of one message, checked before it costs memory or time.

    `elements` counts those of all lists and maps together, and unknown fields. `string_bytes` applies to each string;
    binary fields are only limited by the frame.
    """

    frame_bytes: int = 64 << 20
    elements: int = 1_000_000
    depth: int = 16
    string_bytes: int = 16 << 20
