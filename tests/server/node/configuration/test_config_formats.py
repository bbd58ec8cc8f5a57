"""Small YAML files that would take much time or memory."""

import pytest

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.configuration.config_formats import from_yaml

ALIAS_LEVELS = "".join(f"  - &a{level + 1} [{', '.join([f'*a{level}'] * 10)}]\n" for level in range(7))
COSTLY = {
    "lists": ("seed_nodes: " + "[" * 2_000 + "]" * 2_000, "line 1 is nested more than 10 levels"),
    "mappings": ("".join(f"{' ' * level}a:\n" for level in range(2_000)), "line 11 is nested more than 10 levels"),
    "keys": ("? " * 2_000 + "a", "line 1 is nested more than 10 levels"),
    "levels of aliases": (f"seed_nodes:\n  - &a0 a\n{ALIAS_LEVELS}", "line 4 has an alias of a list"),
    "an alias of itself": ("seed_nodes: &a [*a]", "line 1 has an alias of a list"),
    "many aliases": (f"seed_nodes: [&a {'a' * 1_000}{', *a' * 1_000}]", "more than 100 aliases"),
}


@pytest.mark.parametrize("case", COSTLY)
def test_a_costly_file_gets_a_message(case):
    text, message = COSTLY[case]
    with pytest.raises(StartRefused, match=message):
        from_yaml(text.encode(), [])


def test_an_alias_may_repeat_a_value():
    found = from_yaml(b"local_ip: &own 10.0.0.1\nseed_nodes: [*own, 10.0.0.2]", [])
    assert {"local_ip": "10.0.0.1", "seed_nodes": "10.0.0.1,10.0.0.2"} == found
