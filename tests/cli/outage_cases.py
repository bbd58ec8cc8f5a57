"""Times of points, and the positions of the first points after outages. The terminal and the console must agree."""

OUTAGE_CASES: dict[str, tuple[list[int], list[int]]] = {
    "one point": ([5], []),
    "two points": ([0, 600], []),
    "jitter and a lost point": ([0, 9, 21, 30, 50, 61, 70], []),
    "an outage": ([0, 1, 2, 600, 601, 602], [3]),
    "at the beginning": ([0, 600, 601, 602], [1]),
    "a single point in an outage": ([0, 1, 2, 3, 600, 1200], [4, 5]),
    "a slower rate": ([*range(20), *range(60, 600, 60)], []),
    "an outage at the slower rate": ([*range(20), *range(60, 600, 60), 6000, 6060], [29]),
    "equal times": ([0, 0, 0, 0, 10, 10, 10, 10], []),
}
