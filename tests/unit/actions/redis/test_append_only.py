from hypothesis import given
from hypothesis import strategies as st

from actions.redis.append_only import MAX_ANNOTATION_BYTES, filling_for, gaps_in


def command(*arguments):
    return b"*%d\r\n" % len(arguments) + b"".join(b"$%d\r\n%b\r\n" % (len(argument), argument) for argument in arguments)


arguments = st.binary(max_size=20) | st.just(b"\0\0\0*1\r\n$1\r\na\r\n")
commands = st.lists(arguments, min_size=1, max_size=3).map(lambda words: command(*words))


@given(st.lists(st.tuples(st.integers(0, 300), commands), max_size=6))
def test_exactly_the_zeros_between_commands_are_gaps(parts):
    data = b""
    expected = []
    for zeros, text in parts:
        expected += [(len(data), len(data) + zeros)] * bool(zeros)
        data += bytes(zeros) + text
    assert list(gaps_in(data)) == expected


def test_zeros_at_the_end_or_before_damage_are_no_gap():
    assert list(gaps_in(command(b"PING") + bytes(9))) == []
    assert list(gaps_in(command(b"PING") + bytes(9) + b"ING\r\n" + bytes(9) + command(b"PING"))) == []


@given(st.binary(max_size=60))
def test_a_gap_in_arbitrary_bytes_has_only_zeros(data):
    assert all(data[start:end] == bytes(end - start) for start, end in gaps_in(data))


@given(st.integers(2, 1000))
def test_a_filling_has_the_size_of_its_gap_and_only_short_annotations(size):
    lines = filling_for(size).splitlines(keepends=True)
    assert sum(map(len, lines)) == size
    assert all(line.startswith(b"#") and line.endswith(b"\n") and len(line) <= MAX_ANNOTATION_BYTES + 1 for line in lines)
