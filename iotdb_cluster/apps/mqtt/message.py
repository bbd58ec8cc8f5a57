"""A message as the broker delivered it."""

from typing import NamedTuple

PAYLOAD_MAX_BYTES = 1024 * 1024
"""Decoding takes many times the memory of a payload, so a larger one is a bad message."""


class Message(NamedTuple):
    topic: str
    payload: bytes
    arrived_ns: int
    """Since 1970 UTC."""
    is_retained: bool = False
    """The broker has stored it for new subscribers, so it may be of any age."""
    is_repeat: bool = False
    """The subscriber has had this message before, so it only acknowledges it."""


class BadMessage(Exception):
    """A message that can never be written. The text says why."""
