import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.monitoring.availability.spans import State, clip, span_of
from agent.monitoring.availability.timeline import Timeline

SPANS = st.lists(
    st.builds(
        lambda state, start_ms, length_ms, note: span_of(state, start_ms, start_ms + length_ms, "timeout", note),
        *(st.sampled_from(State), st.integers(0, 30), st.integers(1, 12), st.text(max_size=3)),
    ),
    max_size=12,
)


@given(SPANS, SPANS, st.integers(0, 40), st.integers(1, 40))
def test_packed_and_added_spans_are_clipped_like_single_ones(older, newer, start_ms: int, length_ms: int) -> None:
    stored = Timeline.of()
    stored.add(older)
    timeline = Timeline.unpack(stored.pack())
    timeline.add(newer)
    end_ms = start_ms + length_ms
    timeline.clip(start_ms, end_ms)
    spans = sorted({span.start_ms: span for span in (*older, *newer)}.values())
    assert timeline.spans() == [clip(span, start_ms, end_ms) for span in spans if span.start_ms < end_ms and span.end_ms > start_ms]


def test_a_truncated_or_changed_value_is_refused() -> None:
    packed = Timeline.of([span_of(State.HEALTHY, 0, 1000)]).pack()
    for offset in range(len(packed)):
        for damaged in (packed[:offset], packed[:offset] + bytes([packed[offset] ^ 1]) + packed[offset + 1 :]):
            with pytest.raises(ValueError, match=r"decompress|incomplete"):
                Timeline.unpack(damaged)
