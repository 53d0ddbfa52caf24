"""The conditions of the `http` check on a response body, which may be compressed or in a declared character set. Pure."""

from __future__ import annotations

import json
import re
import zlib
from collections.abc import Iterator, Mapping
from email.message import Message
from functools import lru_cache
from typing import Annotated, Any

import webencodings
from pydantic import AfterValidator, Field, JsonValue
from pydantic_core import SchemaError, SchemaValidator, core_schema
lazy import jmespath

from agent.toolkit.decoding import decode
from agent.toolkit.text import clean
from checks.base import CheckOptions
from checks.findings import Cause, Finding, unhealthy, unknown
from checks.json_conditions import has_field, suspected_literals
from checks.network import ProbeFailed, Reason, validated_by

BODY_LIMIT_BYTES = 1 << 20
"""How much of a body is examined, before and after decompression. The rest is not read."""
MAX_JSON_CONDITIONS = 20
MAX_VALUE_CHARACTERS = 60
_DECIMAL = re.compile(r"-?[0-9]+\.[0-9]+")
_GZIP_OR_ZLIB = 32 + zlib.MAX_WBITS
_RAW_DEFLATE = -zlib.MAX_WBITS


@lru_cache(maxsize=1024)
def _matcher(pattern: str) -> SchemaValidator:
    """Compile a regular expression with pydantic's engine. Unlike `re`, it needs linear time, so that no body can block the process."""
    try:
        return SchemaValidator(core_schema.str_schema(pattern=pattern, regex_engine="rust-regex"))
    except SchemaError:
        raise ValueError("expected a regular expression in RE2 syntax, which has no look-around and no back-references") from None


def _validate_expressions(conditions: Mapping[str, JsonValue]) -> Mapping[str, JsonValue]:
    for expression in conditions:
        try:
            jmespath.compile(expression)
        except jmespath.exceptions.JMESPathError, RecursionError:
            raise ValueError(
                f"expected a JMESPath expression instead of {clean(expression)}. Examples: db.status, items[0].name, "
                'length(items) > `0`, and "a-name".status for a name with special characters'
            ) from None
    return conditions


class BodyOptions(CheckOptions):
    """The conditions on a response body."""

    expect_json: Annotated[dict[str, JsonValue], Field(max_length=MAX_JSON_CONDITIONS), AfterValidator(_validate_expressions)] = Field(
        default={}
    )
    """JMESPath expressions, each with the value that it must have in the body."""
    expect_text: str | None = None
    """Text that must occur in the first MiB of the body."""
    expect_regex: Annotated[str, Field(min_length=1, max_length=1000), validated_by(_matcher)] | None = None
    """A regular expression in RE2 syntax that must match somewhere in the first MiB of the body."""
    reject_text: str | None = Field(default=None, min_length=1)
    """Text that must not occur in the first MiB of the body."""

    @property
    def needs_body(self) -> bool:
        return bool(self.expect_json) or (self.expect_text, self.expect_regex, self.reject_text) != (None, None, None)


def body_findings(options: BodyOptions, body: bytes, headers: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each condition that the body does not meet. Raises ProbeFailed if the body cannot be decompressed."""
    if not options.needs_body:
        return
    content = _decompress(body, headers.get("Content-Encoding", ""))
    charset = _declared_charset(headers.get("Content-Type", ""))
    text = decode(content, "replace", charset=charset or "utf-8", newline="")
    is_garbled = charset is None and "\ufffd" in text[:-1] and "\ufffd".encode() not in content  # the limit may cut the last character
    if is_garbled and not repr((options.expect_text, options.reject_text, options.expect_regex, options.expect_json)).isascii():
        yield unknown(Cause.PROBE_FAILED, "the body is not UTF-8, and Content-Type names no known charset; have the server declare it")
        return

    def contains(wanted: str) -> bool:
        return wanted in text or wanted.encode() in content  # servers often declare the wrong character set

    if options.expect_text is not None and not contains(options.expect_text):
        yield unhealthy(Cause.UNEXPECTED_CONTENT, "the body does not contain expect_text")
    if options.reject_text is not None and contains(options.reject_text):
        yield unhealthy(Cause.UNEXPECTED_CONTENT, "the body contains reject_text")
    if options.expect_regex is not None and not _matcher(options.expect_regex).isinstance_python(text):
        yield unhealthy(Cause.UNEXPECTED_CONTENT, "the body does not match expect_regex")
    if options.expect_json:
        yield from _json_findings(options.expect_json, text, is_cut_off=max(len(body), len(content)) >= BODY_LIMIT_BYTES)


def _decompress(body: bytes, content_encoding: str) -> bytes:
    encoding = content_encoding.strip().lower()
    if encoding in {"br", "zstd"}:
        raise ProbeFailed(Reason.LOCAL, f"the body is compressed with {encoding}; only gzip and deflate are supported")
    if encoding not in {"gzip", "x-gzip", "deflate"}:
        return body
    for window in (_GZIP_OR_ZLIB, _RAW_DEFLATE):
        try:
            return zlib.decompressobj(window).decompress(body, BODY_LIMIT_BYTES)
        except zlib.error:
            continue
    raise ProbeFailed(Reason.GARBAGE, f"the body is not valid {encoding}, although Content-Encoding says so")


def _declared_charset(content_type: str) -> str | None:
    header = Message()
    header["Content-Type"] = content_type
    charset = header.get_content_charset("")
    return charset if webencodings.lookup(charset) else None


def _json_findings(conditions: Mapping[str, JsonValue], text: str, *, is_cut_off: bool) -> Iterator[Finding]:
    try:
        document = json.loads(text)
    except ValueError, RecursionError:
        if is_cut_off:
            yield unknown(Cause.PROBE_FAILED, "the body is larger than the 1 MiB that expect_json can examine")
        else:
            yield unhealthy(Cause.UNEXPECTED_CONTENT, "the body is not JSON")
        return
    for expression, expected in conditions.items():
        if literal := next((literal for name, literal in suspected_literals(expression) if not has_field(document, name)), None):
            sentence = f"{clean(expression)} compares with a field that the body lacks; for a value, write {clean(literal)}"
            yield unknown(Cause.CONFIGURATION_ERROR, sentence)
            continue
        try:
            actual = jmespath.search(expression, document)
        except jmespath.exceptions.JMESPathTypeError, TypeError, RecursionError:
            yield unhealthy(Cause.UNEXPECTED_CONTENT, f"{clean(expression)} refers to a value that is missing or has another type")
        except jmespath.exceptions.JMESPathError as error:
            yield unknown(Cause.CONFIGURATION_ERROR, f"{clean(expression)} is invalid: {clean(str(error))}")
        else:
            if not _is_equal(actual, expected):
                yield unhealthy(Cause.UNEXPECTED_CONTENT, f"{clean(expression)} is {_shown(actual)} (expected: {_shown(expected)})")


def _is_equal(actual: Any, expected: JsonValue) -> bool:
    if isinstance(actual, bool) or isinstance(expected, bool):
        return actual is expected
    if isinstance(actual, int | float) and isinstance(expected, str) and _DECIMAL.fullmatch(expected):
        return actual == float(expected)  # the configuration's parser leaves decimal numbers as text
    return bool(actual == expected)


def _shown(value: Any) -> str:
    """Return a value for a message. An object or an array is not quoted, because it may have anything in it."""
    if isinstance(value, dict | list) and value:
        return "an object" if isinstance(value, dict) else f"an array of {len(value)}"
    text = clean(json.dumps(value, ensure_ascii=False))
    return text if len(text) <= MAX_VALUE_CHARACTERS else f"{text[:MAX_VALUE_CHARACTERS]}…"
