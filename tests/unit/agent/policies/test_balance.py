from agent.policies.balance import SideState, balanced_weights

UP = SideState(is_healthy=True, duration_s=9999)
DOWN = SideState(is_healthy=False)
UNKNOWN = SideState(None)


def up(for_s=9999, nodes=1):
    return SideState(is_healthy=True, duration_s=for_s, capacity=nodes)


def east_weights(*health_pairs):
    weights = {}
    recovering = frozenset()
    east_history = []
    for east, west in health_pairs:
        weights, recovering = balanced_weights({"east": east, "west": west}, weights, recovering, 60)
        assert sum(weights.values()) == 100
        east_history.append(weights["east"])
    return east_history


def test_unhealthy_side_drops_to_0_at_once_and_returns_in_three_steps():
    assert east_weights(*((east, UP) for east in (up(1), DOWN, up(59), up(60), up(120), up(180), up(1)))) == [50, 0, 0, 25, 40, 50, 50]


def test_a_side_that_flaps_stays_at_0():
    assert east_weights(*((east, UP) for east in (DOWN, up(20)) * 5)) == [0] * 10


def test_weights_are_kept_if_both_sides_are_down_or_one_is_unknown():
    assert east_weights((UP, DOWN), (DOWN, DOWN), (DOWN, UNKNOWN), (UNKNOWN, UP), (DOWN, up(1)), (up(1), up(2))) == [
        100,
        100,
        100,
        100,
        0,
        0,
    ]


def test_weights_follow_node_counts_in_steps_of_at_least_10_points():
    nodes = ((5, 5), (6, 5), (8, 2), (None, 2), (1, 300), (0, 300), (0, 0), (1, 30))
    assert east_weights(*((up(nodes=east), up(nodes=west)) for east, west in nodes)) == [50, 50, 80, 80, 1, 0, 0, 3]
