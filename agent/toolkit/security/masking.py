"""Removes secrets from messages. This is the only module that decides what a secret looks like.

Code that reads a secret passes it to `remember`, and `mask` then finds its value in any text. `mask` also recognises a secret by its
position, such as the password of a URL. It is applied where a message is made: in `text.clean`, and to errors, check results, events and
log lines. Never apply it to a name, a key or protocol data.
"""

from __future__ import annotations

import base64
import html
import json
import re
import threading
from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from urllib.parse import quote, quote_plus, unquote

MASK = "********"
MAX_SOURCES = 10_000
MAX_VERSIONS = 8
"""After a rotation, a server can still repeat one of the earlier secrets."""
MIN_WITHIN_WORD = 6
LONG_VALUE = 20
"""A value of this length in a URL's query is a token, whatever its name."""

_KEYWORD = r"(?:pass(?:word|wd|phrase)|[-_]pass|pwd|secrets?|token|authorization|cookie|(?:api|private|access|secret|account)[-_]?key)"
_SECRET_KEY = re.compile(rf"(?:{_KEYWORD}|pass|header|dsn)s?$", re.IGNORECASE)
_SECRET_VARIABLE = re.compile(rf"(?!(?:OLD)?PWD$).*(?:{_KEYWORD}|[-_](?:key|sas|auth))", re.IGNORECASE)
_SECRET_PARAMETER = re.compile(rf".*(?:{_KEYWORD}|pass|key|auth|sig|signature|credential)|code", re.IGNORECASE)
_PUBLIC_HEADER = re.compile(r"host|origin|user-agent|connection|cache-control|(?:accept|content|x-forwarded)(?:-.*)?", re.IGNORECASE)
_PLAIN = re.compile(r".{0,5}|[A-Za-z][a-z]{0,10}|[A-Z]{1,11}|[0-9]{1,7}|\*+", re.DOTALL)
"""A value that ordinary text contains by chance. Masking `postgres` everywhere would garble the messages, and reveal that password."""

_QUOTED = r"""'(?:[^'\\]|\\.)*+'|"(?:[^"\\]|\\.)*+\""""
_PLACES = tuple(
    (hint, re.compile(pattern, re.IGNORECASE))
    for hint, pattern in (
        ("=", rf"{_KEYWORD} *= *(?!\.\.\.|\u2026)({_QUOTED}|(?:[^\s&\\]|\\.?|&(?![\w.-]+=))+)"),
        (":", rf"""{_KEYWORD}["'] *: *(?:"((?:[^"\\]|\\.)++)"|'([^']++)')"""),
        (":", rf"{_KEYWORD}: +(?=[a-z_+-]*[0-9])(\w[\w+/=.~-]{{5,}}\S*)"),
        ("</", rf"{_KEYWORD}>([^<>]++)</"),
        ("--", rf"--[\w-]{{0,40}}{_KEYWORD} +({_QUOTED}|[^\s-]\S*)"),
        ("://", r"://[^/\s:@]*+:([^/\s]+)@|https?://([^/\s:@]++)@"),
        (
            "://",
            r"://[^/\s:@\[]*+:(?![0-9]{1,5}/)(?=[^\s@]{0,200}/)((?:(?!://)[^\s'\"]){1,200})@",
        ),  # with a slash that was not percent-encoded, as in Base64
        (" ", r"\b(?:bearer|basic) +(?!(?-i:[A-Z]?[a-z]++)(?:[\s.,;:)]|$))([\w.~+/=-]{8,})"),
        # Redis repeats the arguments of an unknown command, cut off at any length, and an invalid line of its configuration.
        ("with args", r"with args beginning with: (['`].*)"),
        (">>> ", r">>> '(?:requirepass|masterauth|user|[\w-]+-pass) (.+)'"),
    )
)
"""Patterns whose last group is a secret. Each is tried only on a text that contains its hint."""
_QUERY = re.compile(r"https?://[^\s?]{0,2000}+\?([^\s#]*[^\s#:,;.)'\"])", re.IGNORECASE)
_ANY_PLACE = re.compile(r"pass|pwd|secret|token|authorization|cookie|key|bearer|basic|with args|>>>|[@?]")
"""In lower case, every ASCII text that one of the patterns above matches contains one of these. Most messages contain none."""
_PARAMETER = re.compile(r"(?:([^&=]*+)=)?([^&]*)")


@dataclass(frozen=True, slots=True)
class _Version:
    forms: frozenset[str]
    names: frozenset[str]
    plain: frozenset[str] = frozenset()
    """The secrets that have no forms, and are masked only in the output of their owner."""


class _Registry:
    """The secrets that this process has read, by source. `forms` can be read without the lock."""

    def __init__(self) -> None:
        self.forms: frozenset[str] = frozenset()
        self._names: frozenset[str] = frozenset()
        self._sources: dict[Hashable, deque[_Version]] = {}
        self._lock = threading.Lock()

    def clear(self) -> None:
        with self._lock:
            self._sources.clear()
            self.forms = self._names = frozenset()

    def plain(self, source: Hashable) -> frozenset[str]:
        with self._lock:
            return frozenset().union(*(version.plain for version in self._sources.get(source, ())))

    def add(self, source: Hashable, version: _Version) -> None:
        with self._lock:
            versions = self._sources.pop(source, None) or deque(maxlen=MAX_VERSIONS)
            self._sources[source] = versions
            if version in versions:
                versions.remove(version)
                versions.append(version)
                return
            has_dropped = len(versions) == MAX_VERSIONS or len(self._sources) > MAX_SOURCES
            versions.append(version)
            if len(self._sources) > MAX_SOURCES:
                del self._sources[next(iter(self._sources))]
            earlier = (entry for entries in self._sources.values() for entry in entries)
            known = [*earlier] if has_dropped else [_Version(self.forms, self._names), version]
            self._names = frozenset().union(*(entry.names for entry in known))
            self.forms = frozenset().union(*(entry.forms for entry in known)) - self._names


_registry = _Registry()


def remember(source: Hashable, secrets: Iterable[str], names: Iterable[str] = ()) -> None:
    """Mask these values from now on. `source` identifies their origin, such as a file, whose last MAX_VERSIONS contents are kept.

    It is None for values that have no later versions. A secret that equals one of `names` is not masked by value, because that
    name is shown everywhere.
    """
    values = frozenset(secrets)
    plain = frozenset(filter(is_plain, values))
    forms = frozenset(form for secret in values - plain for form in _forms(secret) if not is_plain(form))
    version = _Version(forms, frozenset(name for name in names if not is_plain(name)), plain)
    if version.forms or version.names or (plain and source is not None):
        _registry.add(version if source is None else source, version)


def is_plain(secret: str) -> bool:
    """Return whether the secret is masked by value only where it is passed to `mask`."""
    return _PLAIN.fullmatch(secret) is not None


def remembered_plain(source: Hashable) -> frozenset[str]:
    """Return the plain secrets of a source, such as a file."""
    return _registry.plain(source)


def forget_all() -> None:
    """Forget all secrets, as between two tests."""
    _registry.clear()


def mask(text: str, also: Iterable[str] = ()) -> str:
    """Return the text with MASK in place of each secret. The values in `also` are masked however plain they are."""
    found = [form for form in _registry.forms if form in text]
    for form in sorted(found, key=len, reverse=True):
        text = text.replace(form, MASK)
    for form in sorted({form for secret in also if secret for form in _forms(secret)}, key=len, reverse=True) if also else ():
        text = re.sub(_pattern_of(form), MASK, text)
    if text.isascii() and _ANY_PLACE.search(text.lower()) is None:
        return text
    spans = [*_placed_spans(text)]
    spans += (span for name, span in _query_values(text) if _is_secret_parameter(name) or not _PLAIN.fullmatch(text[slice(*span)]))
    pieces = []
    position = 0
    for start, end in sorted(spans):
        if start >= position:
            pieces += [text[position:start], MASK]
        position = max(position, end)
    return "".join((*pieces, text[position:]))


def is_secret_key(key: str) -> bool:
    """Return whether this key holds a secret. A key such as `password_file` holds only a path, so it does not count."""
    return _SECRET_KEY.search(key) is not None


def secrets_in_text(text: str) -> Iterator[str]:
    """Yield the secrets that are part of a setting, such as the password of a connection string."""
    for start, end in _placed_spans(text):
        value = text[start:end]
        yield re.sub(r"\\(.)", r"\1", value[1:-1]) if re.fullmatch(_QUOTED, value) else value
    yield from (text[start:end] for name, (start, end) in _query_values(text) if _is_secret_parameter(name) or end - start >= LONG_VALUE)


def secrets_in_url(url: str) -> Iterator[str]:
    """Yield the parts of a URL that grants access by itself, such as that of a webhook. Its host is not one of them."""
    yield from secrets_in_text(url)
    yield from (piece for piece in re.split(r"[/?&=]", url.partition("://")[2])[1:] if len(piece) >= 6)


def secrets_in_headers(headers: Mapping[str, str]) -> Iterator[str]:
    """Yield the values of the headers that may hold credentials, and the credentials within them."""
    for name, value in headers.items():
        if not _PUBLIC_HEADER.fullmatch(name):
            yield value
            yield from re.findall(r"=([^\s;]+)", value) if name.lower() == "cookie" else value.split()[1:]


def secrets_in_variables(variables: Mapping[str, str]) -> Iterator[str]:
    """Yield the secrets in environment variables or a program's options: values with a name such as `DB_PASSWORD`, and parts of others."""
    for name, value in variables.items():
        is_path = value.startswith("/") and name.lower().endswith("key")
        yield from (value,) if _SECRET_VARIABLE.fullmatch(name) and not is_path else secrets_in_text(value)


def _forms(secret: str) -> set[str]:
    """Return the ways in which a server or a library may write the secret."""
    encoded = secret.encode("utf-8", "replace")
    escaped = (json.dumps(secret), json.dumps(secret, ensure_ascii=False), repr(secret), repr(encoded)[1:])
    return {
        *(secret, secret.strip() or secret, unquote(secret), quote(encoded), quote(encoded, safe=""), quote_plus(encoded)),
        *(text[1:-1] for text in escaped),
        *(secret.replace("'", "''"), re.sub(r"(['\\])", r"\\\1", secret), secret.replace("'", "'\"'\"'")),
        *(html.escape(secret), base64.b64encode(encoded).decode()),
    }


def _pattern_of(form: str) -> str:
    """Match the secret, or its beginning where the text was cut off. A short one must not be a part of a word, except after `-p`."""
    start = r"(?:(?<![^\W_])|(?<=-[A-Za-z]))"
    whole = re.escape(form) if len(form) >= MIN_WITHIN_WORD else rf"{start}{re.escape(form)}(?![^\W_])"
    beginnings = (re.escape(form[:length]) for length in range(min(len(form) - 1, LONG_VALUE), 1, -1))
    return "|".join((whole, *(f"{start}{beginning}(?=\u2026)" for beginning in beginnings)))


def _placed_spans(text: str) -> Iterator[tuple[int, int]]:
    for hint, pattern in _PLACES:
        if hint in text:
            yield from (match.span(match.lastindex or 0) for match in pattern.finditer(text))


def _query_values(text: str) -> Iterator[tuple[str, tuple[int, int]]]:
    """Yield the name and the place of each value in the query of an HTTP URL."""
    for query in _QUERY.finditer(text) if "?" in text else ():
        yield from ((match[1] or "", match.span(2)) for match in _PARAMETER.finditer(text, *query.span(1)) if match[2])


def _is_secret_parameter(name: str) -> bool:
    return _SECRET_PARAMETER.fullmatch(name) is not None
