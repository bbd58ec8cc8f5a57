"""Replaces a function of the standard library without disturbing the other threads of the process."""

import threading
from collections.abc import Callable

import pytest


def patch_for_this_thread(
    monkeypatch: pytest.MonkeyPatch, owner: object, name: str, replacement: Callable[..., object]
) -> None:
    original = getattr(owner, name)
    thread = threading.current_thread()

    def chosen(*arguments: object, **options: object) -> object:
        function = replacement if threading.current_thread() is thread else original
        return function(*arguments, **options)

    monkeypatch.setattr(owner, name, chosen)
