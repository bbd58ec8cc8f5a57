"""The random tester itself: a seed always gives the same steps, and a failure is shown with no more than it needs."""

from tests.random_sql import oracle
from tests.random_sql.database import Database, Mistake
from tests.random_sql.scenario import scenario
from tests.random_sql.shrinking import shortest
from tests.random_sql.steps import Ask, Create, Write

GROUPS = ("root.a1", "root.b1", "root.c1")


def test_a_scenario_is_made_of_its_seed():
    # As texts, because NaN does not equal itself.
    assert repr(scenario(7, GROUPS)) == repr(scenario(7, GROUPS)) != repr(scenario(8, GROUPS))


def test_what_a_failure_does_not_need_is_left_out():
    """The planted mistake: every point with the value 5 is lost."""

    def is_wrong(steps):
        right, wrong = Database(GROUPS), Database(GROUPS)
        for step in steps:
            step.apply(right)
            step.apply(wrong)
            for series in wrong.series.values():
                series.points = {time: value for time, value in series.points.items() if value != 5}
        return oracle.answer(steps[-1].select, right) != oracle.answer(steps[-1].select, wrong)

    def fails(steps):
        try:
            return is_wrong(steps)
        except Mistake:
            return False

    steps = scenario(1, GROUPS)
    first = next(at for at, step in enumerate(steps) if isinstance(step, Ask) and fails(steps[: at + 1]))
    short = shortest(steps[: first + 1], fails, seconds=60)
    assert [Create, Write, Ask] == [type(step) for step in short]
    assert 1 == len(short[1].rows)
    assert short[2].select.where is None
