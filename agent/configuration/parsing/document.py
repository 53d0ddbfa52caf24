"""Strict YAML parser that yields a tree of plain values with line numbers. It expands `${ENV}` and knows none of quorate's keys.

YAML 1.1 reads `12:30` as 750, `NO` as false and `0755` as 493, and keeps the last of two duplicate keys. Here only `true` and `false` are
booleans, only plain decimal digits are integers, everything else stays text, and a duplicate key is an error. Two things that YAML 1.1
rejects are accepted: a tab before a comment, and `[2001:db8::1]:8480` as an address instead of a list. Depth, number of values (also
through anchors) and length are limited. Messages never include a value, because it may be a secret.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

import yaml
from yaml.composer import Composer
from yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode
from yaml.parser import Parser
from yaml.reader import Reader, ReaderError
from yaml.resolver import BaseResolver
from yaml.scanner import Scanner
from yaml.tokens import ScalarToken

type Tree = dict[str, "Tree"] | list["Tree"] | str | int | bool | None
"""The parsed content of a file."""
Path = tuple[str | int, ...]
"""A position in the tree: the mapping keys and list indexes that lead to it from the root."""

MAX_DEPTH = 20
MAX_VALUES = 20_000
MAX_CHARACTERS = 4 << 20
"""Limit on the total length of all values, after anchors and environment variables are expanded."""

_WHOLE_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]{0,17})", re.ASCII)
_EMPTY = frozenset({"", "~", "null", "Null", "NULL"})
_VARIABLE = re.compile(r"\$(?:\$|\{([^{}]*)(\}?))")
_VARIABLE_NAME = re.compile(r"([A-Za-z_][A-Za-z0-9_]*)(?::-(.*))?", re.ASCII | re.DOTALL)
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f\ud800-\udfff]")
_ADDRESS = re.compile(r"\[[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*\]:[0-9]{1,5}(?=[\s,\]}\0]|$)", re.ASCII)
_END_OF_LINE = re.compile(r"[ \t]*[#\r\n\0]")
_LOOKALIKES = {
    "\xa0": "a no-break space (U+00A0), probably copied from a web page. Replace it with a plain space",
    "\u202f": "a narrow no-break space (U+202F), probably copied from a web page. Replace it with a plain space",
    "\u200b": "an invisible character (U+200B), probably copied from a web page. Delete it",
    "\ufeff": "an invisible byte order mark (U+FEFF). Delete it",
    "\u201c": "a curly quotation mark (U+201C). Replace it with a straight one",
    "\u201d": "a curly quotation mark (U+201D). Replace it with a straight one",
    "\u2018": "a curly quotation mark (U+2018). Replace it with a straight one",
    "\u2019": "a curly quotation mark (U+2019). Replace it with a straight one",
    "\u2013": "an en dash (U+2013). Replace it with a hyphen",
}
"""Characters that are invisible or resemble others. Word processors and web pages often insert them."""
_INVISIBLE = re.compile("[\xa0\u202f\u200b\ufeff]")
_CURLY = re.compile("[\u201c\u201d\u2018].*[\u201c\u201d\u2019]|\u2013 .*", re.DOTALL)


class UnreadableDocument(Exception):
    """The text cannot be parsed. `sentence` gives the reason and `line` the position."""

    def __init__(self, line: int, sentence: str) -> None:
        super().__init__(sentence)
        self.line = line
        self.sentence = sentence


@dataclass(frozen=True, slots=True)
class Problem:
    """One validation error at `path`.

    `depends_on` lists the paths whose own errors suppress this one (default: `path`). `line` is set only for something that is not in the
    tree, such as the second of two duplicate keys.
    """

    path: Path
    sentence: str
    depends_on: tuple[Path, ...] = ()
    line: int | None = None


@dataclass(frozen=True, slots=True)
class SourceLocation:
    """The line of a value and, for a scalar, its text before environment variables are expanded."""

    line: int
    raw_text: str | None = None


@dataclass(slots=True)
class Document:
    """A parsed file: its values, their positions and the errors so far. An unreadable value is None and is listed in `invalid_paths`."""

    values: dict[str, Tree] = field(default_factory=dict)
    locations: dict[Path, SourceLocation] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)
    invalid_paths: set[Path] = field(default_factory=set)
    empty_paths: set[Path] = field(default_factory=set)
    """The subset of `invalid_paths` whose keys have no value at all."""

    def names(self, section: str) -> tuple[str, ...]:
        """Return the names of all entries in a section, including invalid entries.

        A reference to an invalid entry is then not reported as a second error.
        """
        entries = self.values.get(section)
        return tuple(name for name in entries if isinstance(name, str)) if isinstance(entries, (dict, list)) else ()

    def line(self, path: Path) -> int:
        """Return the line of `path`, or of its nearest ancestor that is in the file."""
        for length in range(len(path), 0, -1):
            if path[:length] in self.locations:
                return self.locations[path[:length]].line
        return 1


def read_document(text: str, environment: Mapping[str, str], *, without: str | None = None) -> Document:
    """Parse `text`, except for the section `without`.

    Raises UnreadableDocument if it is not a YAML mapping; less severe errors are collected in `problems`.
    """
    return _build_document(text, _Builder(environment), without)


def read_foreign_document(text: str) -> dict[str, Tree]:
    """Parse another tool's YAML or JSON mapping, within the same limits. Raises UnreadableDocument."""
    return _build_document(text, _ForeignBuilder({})).values


def _build_document(text: str, builder: _Builder, without: str | None = None) -> Document:
    node = _compose(text)
    if not isinstance(node, MappingNode):
        line = 1 if node is None else node.start_mark.line + 1
        raise UnreadableDocument(
            line, "expected keys and values, such as `nodes:`" if node is not None else "the file is empty; expected keys and values"
        )
    node.value = [(key, value) for key, value in node.value if key.value != without]
    builder.document.values = builder.mapping(node, ())
    return builder.document


# ------------------------------------------------------------------ YAML


class _DepthLimitedComposer(Composer, BaseResolver):
    """Composes YAML nodes with their positions, up to MAX_DEPTH. It has no implicit resolvers, so each scalar remains text."""

    depth = 0

    def compose_node(self, parent: Node | None, index: Node | int | None) -> Node:
        event = self.peek_event()  # type: ignore[attr-defined]  # provided by the parser class
        line = event.start_mark.line + 1
        if getattr(event, "tag", None) is not None:
            raise UnreadableDocument(line, "YAML tags are not supported; put text that begins with `!` in quotes")
        self.depth += 1
        if self.depth > MAX_DEPTH:
            raise UnreadableDocument(line, f"the file is nested deeper than {MAX_DEPTH} levels")
        node = super().compose_node(parent, index)
        self.depth -= 1
        if isinstance(node, ScalarNode):
            node.style = node.style or None  # libyaml reports the style of a plain scalar as ""
        return node


class _PythonComposer(_DepthLimitedComposer, Reader, Scanner, Parser):
    """Composer on PyYAML's pure-Python parser, whose error messages `_syntax_message` recognises."""

    def __init__(self, text: str) -> None:
        Reader.__init__(self, text)
        Scanner.__init__(self)
        Parser.__init__(self)
        Composer.__init__(self)
        BaseResolver.__init__(self)

    def scan_to_next_token(self) -> None:
        """Also skip tabs that separate tokens within a line, as YAML 1.2 does. A tab is never accepted as indentation."""
        super().scan_to_next_token()
        while self.peek() == "\t" and self._is_tab_a_separator():
            while self.peek() in " \t":
                self.forward()
            super().scan_to_next_token()

    def _is_tab_a_separator(self) -> bool:
        before = self.buffer[self.pointer - self.column : self.pointer].rstrip(" \t")
        return self.flow_level > 0 or before[-1:] in (":", "-") or _END_OF_LINE.match(self.buffer, self.pointer) is not None

    def fetch_flow_sequence_start(self) -> None:
        """Scan an address such as `[2001:db8::1]:8480` as a scalar instead of the start of a list."""
        match = _ADDRESS.match(self.buffer, self.pointer)
        if match is None:
            super().fetch_flow_sequence_start()
            return
        self.save_possible_simple_key()
        self.allow_simple_key = False
        start = self.get_mark()
        self.forward(len(match[0]))
        self.tokens.append(ScalarToken(value=match[0], plain=True, start_mark=start, end_mark=self.get_mark()))


if yaml.__with_libyaml__:

    class _FastComposer(_DepthLimitedComposer, yaml.CBaseLoader):
        """Composer on libyaml, which is six times as fast."""

        def __init__(self, text: str) -> None:
            yaml.CBaseLoader.__init__(self, text)
            Composer.__init__(self)


def _compose(text: str) -> Node | None:
    if yaml.__with_libyaml__:
        # The pure-Python parser below reports the error.
        with contextlib.suppress(yaml.YAMLError, UnreadableDocument, ValueError, OverflowError):
            return _FastComposer(text).get_single_node()
    try:
        node: Node | None = _PythonComposer(text).get_single_node()
    except ReaderError as error:
        raise UnreadableDocument(
            text.count("\n", 0, error.position) + 1, "the line contains a character that YAML does not allow"
        ) from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = 1 if mark is None else mark.line + 1
        hint = "; between { } and [ ] put `${…}` in quotes" if "${" in "".join(text.splitlines()[line - 1 : line]) else ""
        raise _lookalike_error(text, line) or UnreadableDocument(line, _syntax_message(error) + hint) from None
    except ValueError, OverflowError:  # an escape such as "\UFFFFFFFF" is not a valid character
        raise UnreadableDocument(1, "the file contains an escape sequence that is not a valid character") from None
    return node


def _lookalike_error(text: str, line: int) -> UnreadableDocument | None:
    """Return an error for a lookalike character in the line where parsing failed or in the line above, or None if there is none.

    The line above is included because YAML reports an unfinished line at the next one.
    """
    for number in (line, line - 1):
        for character in "".join(text.split("\n")[max(number, 1) - 1 : number]).partition(" #")[0]:
            if character in _LOOKALIKES:
                return UnreadableDocument(number, f"the line contains {_LOOKALIKES[character]}")
    return None


_SYNTAX_MESSAGES = (
    ("undefined alias", "`*` refers to an anchor that is not in this file; put text that begins with `*` in quotes"),
    ("second occurrence", "duplicate anchor"),
    ("found another document", "a second YAML document begins here; the file must contain only one"),
    (r"character '\t'", "a tab is not allowed here; indent with spaces"),
    ("cannot start any token", "text that begins with this character must be in quotes"),
    ("mapping values are not allowed", "unexpected `:`; check the indentation, and put text that contains `: ` in quotes"),
    ("could not find expected ':'", "expected `key: value`"),
    ("expected <block end>", "the indentation does not match the lines above"),
    ("expected ',' or '}'", "expected `,` or `}`"),
    ("expected ',' or ']'", "expected `,` or `]`"),
    ("unexpected end of stream", "a quote is not closed"),
)
"""Fragments of PyYAML's error messages, and the message to show instead. PyYAML's own text would quote the file."""


def _syntax_message(error: yaml.MarkedYAMLError) -> str:
    problem = error.problem or ""
    for fragment, sentence in _SYNTAX_MESSAGES:
        if fragment in problem:
            return sentence
    return "invalid YAML: " + " ".join(re.sub(r"'[^']{2,}'", "something else", problem).split())


# ------------------------------------------------------------------ nodes to values


class _Builder:
    """Converts YAML nodes to plain values, following anchors. It limits the size, so that a small file cannot expand to a huge tree."""

    allows_duplicates = False
    size_hint = ", or about 3300 checks"

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.environment = environment
        self.document = Document()
        self.value_count = 0
        self.character_count = 0

    def value(self, node: Node, path: Path) -> Tree:
        self._enforce_limits(node, len(path))
        if isinstance(node, MappingNode):
            return self.mapping(node, path)
        if isinstance(node, SequenceNode):
            return [self._value_with_location(item, item.start_mark.line, (*path, index)) for index, item in enumerate(node.value)]
        return self._scalar(node, path) if isinstance(node, ScalarNode) else None

    def mapping(self, node: MappingNode, path: Path) -> dict[str, Tree]:
        return {key: self._value_with_location(value, line, (*path, key)) for key, (line, value) in self._pairs(node, path, 0).items()}

    def _value_with_location(self, node: Node, line: int, path: Path) -> Tree:
        self.document.locations[path] = SourceLocation(line + 1, str(node.value) if isinstance(node, ScalarNode) else None)
        return self.value(node, path)

    def _pairs(self, node: MappingNode, path: Path, depth: int) -> dict[str, tuple[int, Node]]:
        """Return the line and the value node of each key. The mapping's own keys override those that `<<` merges into it."""
        explicit: dict[str, tuple[int, Node]] = {}
        merged: dict[str, tuple[int, Node]] = {}
        for key, value in node.value:
            self._enforce_limits(key, depth)
            line = key.start_mark.line
            if not isinstance(key, ScalarNode) or _CONTROL.search(key.value):
                self._add_problem(path, line, "a key must be plain text")
            elif lookalike := _describe_lookalike(key):
                raise UnreadableDocument(line + 1, f"a key contains {lookalike}")
            elif key.value == "<<" and key.style is None:
                for source in value.value if isinstance(value, SequenceNode) else [value]:
                    merged = {**self._merged_pairs(source, path, depth), **merged}
            elif key.value in explicit and not self.allows_duplicates:
                self._add_problem((*path, key.value), line, f"duplicate key; the first is on line {explicit[key.value][0] + 1}")
            else:
                explicit[key.value] = (line, value)
        return {**merged, **explicit}

    def _merged_pairs(self, node: Node, path: Path, depth: int) -> dict[str, tuple[int, Node]]:
        if isinstance(node, MappingNode):
            return self._pairs(node, path, depth + 1)
        self._add_problem(path, node.start_mark.line, "`<<` takes an anchored mapping or a list of them")
        return {}

    def _scalar(self, node: ScalarNode, path: Path) -> Tree:
        raw_text = str(node.value)
        if node.style is None and raw_text in _EMPTY:
            self.document.empty_paths.add(path)
            return self._reject_value(path, "the key has no value; set one or remove the key")
        if lookalike := _describe_lookalike(node):
            return self._reject_value(path, f"the value contains {lookalike}")
        try:
            text = expand(raw_text, self.environment)
        except ValueError as error:
            return self._reject_value(path, str(error))
        self.character_count += len(text)
        if _CONTROL.search(text):
            return self._reject_value(path, "the value contains a control character")
        # Inside { } and [ ], YAML requires quotes around `${PORT}`, so a quoted variable may still be a number.
        return _resolve_scalar(text) if node.style is None or _VARIABLE.fullmatch(raw_text) else text

    def _enforce_limits(self, node: Node, depth: int) -> None:
        self.value_count += 1
        line = node.start_mark.line + 1
        if self.value_count > MAX_VALUES:
            sentence = f"the file is too large (more than {MAX_VALUES} keys and values after expanding anchors{self.size_hint})"
            raise UnreadableDocument(line, sentence)
        if self.character_count > MAX_CHARACTERS:
            raise UnreadableDocument(line, f"the file is too large (more than {MAX_CHARACTERS >> 20} MiB of text after expanding anchors)")
        if depth > MAX_DEPTH:
            raise UnreadableDocument(line, f"the file is nested deeper than {MAX_DEPTH} levels after expanding anchors")

    def _reject_value(self, path: Path, sentence: str) -> Tree:
        self.document.invalid_paths.add(path)
        self.document.problems.append(Problem(path, sentence))
        return None

    def _add_problem(self, path: Path, line: int, sentence: str) -> None:
        self.document.problems.append(Problem(path, sentence, line=line + 1))


class _ForeignBuilder(_Builder):
    """Keeps every scalar as the text that was written, and the last of two duplicate keys."""

    allows_duplicates = True
    size_hint = ""

    def _scalar(self, node: ScalarNode, path: Path) -> Tree:  # noqa: ARG002 - the base class needs the path
        if lookalike := _describe_lookalike(node):
            raise UnreadableDocument(node.start_mark.line + 1, f"the value contains {lookalike}")
        self.character_count += len(node.value)
        if "\0" in node.value or re.search("[\ud800-\udfff]", node.value):
            raise UnreadableDocument(node.start_mark.line + 1, "the value contains an escape sequence that is not a valid character")
        return None if node.style is None and node.value in _EMPTY else str(node.value)


def _describe_lookalike(node: ScalarNode) -> str:
    """Describe the lookalike character in an unquoted scalar, or return "" if it has none. In quotes it is assumed to be intended."""
    if node.style is not None or node.value.isascii():
        return ""
    match = _INVISIBLE.search(node.value) or _CURLY.fullmatch(node.value)
    return "" if match is None else _LOOKALIKES[match[0][0]]


def _resolve_scalar(text: str) -> Tree:
    if text in ("true", "false"):
        return text == "true"
    return int(text) if _WHOLE_NUMBER.fullmatch(text) and text != "-0" else text


# ------------------------------------------------------------------ environment variables


def expand(text: str, environment: Mapping[str, str]) -> str:
    """Return `text` with `${NAME}`, `${NAME:-default}` and `$$` expanded in one pass.

    Raises ValueError with a message that contains no value.
    """

    def replacement(match: re.Match[str]) -> str:
        if match[0] == "$$":
            return "$"
        variable = _VARIABLE_NAME.fullmatch(match[1])
        if variable is None or not match[2]:
            raise ValueError("invalid variable reference after `${`; write ${NAME} or ${NAME:-default}, or $$ for a dollar sign")
        value = environment.get(variable[1], "")
        if not value and variable[2] is None and variable[1] not in environment:
            raise ValueError(f"the environment variable {variable[1]} is not set; set it, or write ${{{variable[1]}:-default}}")
        return value or variable[2] or ""

    return _VARIABLE.sub(replacement, text)


def dotted_path(path: Path) -> str:
    """Format a path as in `groups.pg-main.witnesses[0]`. A segment that does not look like a key is shown as `?`."""
    return "".join(_path_segments(path)).removeprefix(".")


def _path_segments(path: Path) -> Iterator[str]:
    for step in path:
        if isinstance(step, int):
            yield f"[{step}]"
        else:
            yield "." + (step if looks_like_a_key(step) else "?")


def looks_like_a_key(text: str) -> bool:
    """Return whether `text` is safe to show. A mistyped key can contain a secret, as in `password:abc` without the space."""
    return re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}", text, re.ASCII) is not None
