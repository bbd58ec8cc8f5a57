"""The regular expressions for ASCII texts leave out other scripts, and must find the same as the complete ones."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.sql.tokens import _expression


@pytest.mark.parametrize("is_2020", [False, True])
@given(st.text(st.sampled_from("ksiKSI_e1.*`' -/:@#${}") | st.characters(max_codepoint=127), max_size=40))
def test_both_expressions_find_the_same_tokens(is_2020, text):
    short, complete = (
        [(token.lastgroup, token.span()) for token in _expression(is_ascii, is_2020=is_2020).finditer(text)]
        for is_ascii in (True, False)
    )
    assert complete == short
