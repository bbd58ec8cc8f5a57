"""A message as the broker delivered it."""

from typing import NamedTuple

PAYLOAD_MAX_BYTES = 1024 * 1024
"""The size limit of a payload.

A larger one is a bad message, because decoding takes many times the payload's size in memory.
"""


class Message(NamedTuple):
    topic: str
    payload: bytes
    arrived_ns: int
    """The time of arrival, in nanoseconds since 1970 UTC."""
    is_retained: bool = False
    """True if the broker had stored the message for new subscribers, so that it may be of any age."""
    is_repeat: bool = False
    """True if the subscriber has received this message before, and so only acknowledges it."""
    is_sent_again: bool = False
    """True if the broker has tried to deliver this message before, so that its values may be stored already."""


class BadMessage(Exception):
    """A message, or a part of one, that can never be written. The text says why."""
