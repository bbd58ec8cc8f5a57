"""A time format means the same whichever codes the installed Python knows."""

import pytest

from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import ms


@pytest.mark.parametrize(
    ("form", "cell", "expected"),
    [
        ("%m/%d/%Y %T %p", "03/14/2024 02:30:00 PM", "19:30"),
        ("%m/%d/%Y %-H:%M %p", "03/14/2024 2:30 PM", "19:30"),
        ("%m/%d/%Y %H:%M %P", "03/14/2024 02:30 pm", "19:30"),
        ("%D %k:%M %p", "03/14/24  2:30 PM", "19:30"),
        ("%x %X %p", "03/14/24 02:30:00 PM", "19:30"),
        ("%e %h %Y %r", "14 Mar 2024 02:30:00 PM", "19:30"),
        ("%F %T", "2024-03-14 14:30:00", "19:30"),
        ("%F %-H%M", "2024-03-14 130", "06:30"),
        ("%c", "Thu Mar 14 14:30:00 2024", "19:30"),
        ("%Y-%m-%dT%T+02:00", "2024-03-14T14:30:00+02:00", "12:30"),
        ("%FT%RZ", "2024-03-14T14:30Z", "14:30"),
        ("%FT%T%:z", "2024-03-14T14:30:00+02:00", "12:30"),
        ("%%T %F %OH:%02M", "%T 2024-03-14 14:30", "19:30"),
    ],
)
def test_short_codes_and_flags_mean_what_they_stand_for(read, form, cell, expected):
    store = read(f"time,x\n{cell},1\n", time_format=form, zone="America/Chicago")
    assert ms(f"2024-03-14 {expected}") == store.times


@pytest.mark.parametrize(
    ("form", "message"),
    [
        ("%s", "unknown code '%s'. For seconds since 1970, pass --time-format s"),
        ("%F %T.%N", "unknown code '%N'. The codes are %Y "),
        ("%F %", "unknown code '%'"),
        ("%F %H %T", "has %H twice"),
    ],
)
def test_other_codes_are_refused_by_name(read, form, message):
    with pytest.raises(ValueRefused, match=message):
        read("time,x\n1,1\n", time_format=form)


def test_a_row_without_the_offset_of_its_format_is_refused(read):
    with pytest.raises(ValueRefused, match="line 3"):
        read("time,x\n2024-03-14 14:30:00+0200,1\n2024-03-14 14:40:00,2\n", time_format="%Y-%m-%d %H:%M:%S%z")
