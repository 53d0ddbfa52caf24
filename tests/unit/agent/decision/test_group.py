from tests.scenarios.building import scene


def test_voters_are_the_sorted_members_and_witnesses_without_duplicates() -> None:
    assert scene({"group": {"witnesses": ["edge1", "pg2"]}}).view.group.voters == ("edge1", "pg1", "pg2", "pg3")
