"""Generated text is up to date."""

from tests.tidy import code, generate


def test_generated_text_matches_the_code() -> None:
    outdated = (path for path, text in generate.files().items() if text != code.text_of(path))
    code.assert_no_problems(f"{path} is out of date; run .venv/bin/python -m tests.tidy.generate" for path in outdated)


def test_every_check_type_has_a_description() -> None:
    code.assert_no_problems(f"{kind.__name__} has no `asks`" for kind in generate.check_types() if not kind.asks)
