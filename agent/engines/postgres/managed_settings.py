"""Applies `postgres.parameters` and `postgres.pg_hba` to the local server. A change that Postgres rejects is taken back entirely."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import psycopg

from actions.base import ActionError, ActionTimeout
from actions.postgres.files import is_initialised
from actions.postgres.instance import PostgresInstance, Upstream
from actions.postgres.managed_files import BEGIN, ParameterFiles, parameters_text, read_text, rewrite, with_rules
from actions.postgres.offline import rejection_of
from actions.postgres.process import current_postmaster
from actions.postgres.session import PostgresSession, error_summary
from agent.configuration.document import Path as Place
from agent.configuration.document import Problem, dotted_path
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.configuration.postgres_settings import parameter_path, rules_path, value_text
from agent.engines.contract import SettingsRefused
from agent.engines.instances import login_of
from agent.engines.postgres.probe import LoginTarget, declines_tls, login_rejection, login_target, standby_logins
from agent.engines.postgres.settings import instance_and_upstreams
from agent.toolkit.hosts import as_network
from agent.toolkit.text import clean

RELOAD_POLL_S = 0.02
RELOAD_POLLS = 250
_OVERRIDDEN = """
SELECT own.name, later.sourcefile FROM pg_file_settings AS own JOIN pg_file_settings AS later ON lower(later.name) = lower(own.name)
WHERE own.sourcefile LIKE '%.quorate.conf' AND later.seqno > own.seqno AND later.sourcefile <> own.sourcefile
  AND later.setting <> own.setting ORDER BY 1 LIMIT 1
"""
_INVALID_PARAMETERS = """
SELECT file.name, file.error FROM pg_file_settings AS file LEFT JOIN pg_settings AS live ON lower(live.name) = lower(file.name)
WHERE file.sourcefile LIKE '%.quorate.conf' AND file.error IS NOT NULL AND live.context IS DISTINCT FROM 'postmaster'
"""


@dataclass(frozen=True, slots=True)
class WantedSettings:
    """What quorate.yaml asks of one member, and where it says so."""

    parameters: Mapping[str, str]
    places: Mapping[str, Place]
    own_rules: tuple[str, ...]
    """The rules that admit quorate's roles. They come first, and only if there are other rules."""
    rules: tuple[str, ...]
    rules_place: Place
    logins: tuple[LoginTarget, ...]
    """quorate's logins to this member, which the rules must not break."""

    @property
    def text(self) -> str:
        return parameters_text(self.parameters)


def wanted_settings(configuration: Configuration, group: str, node: str) -> WantedSettings:
    section = configuration.groups[group]
    settings = postgres_of(section, node)
    instance, _ = instance_and_upstreams(configuration, group, node)
    local = Upstream(node, configuration.nodes[node].address, instance.port)
    monitor = login_of(settings.monitor)
    logins = (
        login_target(node, instance.admin, "admin", instance.local_conninfo),
        login_target(node, monitor, "monitor", instance.remote_conninfo(local, monitor, instance.database)),
        *standby_logins(instance, {node: local}),
    )
    return WantedSettings(
        parameters={name: value_text(value) for name, value in settings.parameters.items()},
        places={name: parameter_path(group, section, node, name) for name in settings.parameters},
        own_rules=tuple(dict.fromkeys(_own_rules(configuration, group, node, instance))) if settings.pg_hba else (),
        rules=settings.pg_hba,
        rules_place=rules_path(group, section, node),
        logins=logins,
    )


def _own_rules(configuration: Configuration, group: str, node: str, instance: PostgresInstance) -> Iterator[str]:
    section = configuration.groups[group]
    monitor = login_of(postgres_of(section, node).monitor)
    kind = "host" if instance.tls.get("sslmode", "prefer") in ("disable", "allow", "prefer") else "hostssl"
    database = f'"{instance.database}"'
    replication = f"replication,{database}" if instance.keeps_logical_slots else "replication"
    for login, databases, nodes in (
        (monitor, database, (*section.members, *section.witnesses)),
        (instance.replication, replication, section.members),
        (instance.rewind, database, section.members),
    ):
        for name in nodes if login is not None and login.password is not None else ():
            assert login is not None
            yield f'{kind} {databases} "{login.user}" {as_network(configuration.nodes[name].address)} scram-sha-256'


async def validate_parameters(instance: PostgresInstance, wanted: WantedSettings) -> None:
    """Raise SettingsRefused if the server's own binary rejects a parameter. A member without data cannot tell."""
    if not wanted.parameters or not await asyncio.to_thread(is_initialised, instance.data_dir):
        return
    joint_reason = await rejection_of(instance, wanted.parameters)
    if not joint_reason:
        return
    section = next(iter(wanted.places.values()))[:-1]
    if reason := await rejection_of(instance, {}):
        raise SettingsRefused([Problem(section, f"Postgres rejects its existing configuration: {reason}")])
    reasons = {name: await rejection_of(instance, {name: value}) for name, value in wanted.parameters.items()}
    problems = [Problem(wanted.places[name], f"Postgres rejects it: {reason}") for name, reason in reasons.items() if reason]
    raise SettingsRefused(problems or [Problem(section, f"Postgres rejects this combination: {joint_reason}")])


class ManagedSettings:
    """Keeps one instance's files in line with quorate.yaml."""

    def __init__(self, instance: PostgresInstance, wanted: WantedSettings | None) -> None:
        self._instance = instance
        self._files = ParameterFiles(instance)
        self._wanted = wanted
        self._lock = asyncio.Lock()
        self._is_reconciled = False
        self._refusal = ""
        """Why the settings with which the agent started could not be applied."""

    async def start(self, start_server: Callable[[], Awaitable[object]]) -> None:
        """Start the server with the wanted parameters. If it fails to, start it with those of its last start."""
        self._is_reconciled = False
        is_stopped = current_postmaster(self._instance.data_dir) is None
        fallback = await asyncio.to_thread(self._prepare_start) if is_stopped else None
        if fallback is None:
            await start_server()
            return
        try:
            await start_server()
        except ActionError as error:
            if isinstance(error, ActionTimeout) or current_postmaster(self._instance.data_dir) is not None:
                raise
            await self._start_with(fallback, start_server, error)
        else:
            with contextlib.suppress(ActionError, OSError):
                await asyncio.to_thread(self._files.record_start)

    def _prepare_start(self) -> str | None:
        """Write the parameters, and return those to fall back to. A failure here must not prevent the start."""
        with contextlib.suppress(ActionError, OSError):
            if self._wanted is not None and is_initialised(self._instance.data_dir):
                text = self._wanted.text
                if not self._files.is_in_place(text) and not self._files.failure(text):
                    self._files.write(text)
            return self._files.fallback()
        return None

    async def _start_with(self, fallback: str, start_server: Callable[[], Awaitable[object]], error: ActionError) -> None:
        try:
            failed = await asyncio.to_thread(self._files.current)
            await asyncio.to_thread(self._files.record_failure, failed, str(error))
            await asyncio.to_thread(self._files.write, fallback)
        except OSError:
            raise error from None
        try:
            await start_server()
        except ActionError:
            if current_postmaster(self._instance.data_dir) is None:  # the parameters were not the cause
                with contextlib.suppress(OSError):
                    await asyncio.to_thread(self._files.write, failed)
                    await asyncio.to_thread(self._files.forget_failure)
            raise

    def note_replaced_files(self) -> None:
        """Apply the settings again, because a base backup brings the files of another member."""
        self._is_reconciled = False

    async def start_failure(self) -> str:
        """Return why the server did not start with the wanted parameters, or "" if it has not failed to."""
        with contextlib.suppress(ActionError, OSError):
            return "" if self._wanted is None else await asyncio.to_thread(self._files.failure, self._wanted.text)
        return ""

    async def reconcile(self) -> str:
        """Apply the settings once after each start of the agent or the server. Return a warning or ""."""
        if self._wanted is None:
            return ""
        if failure := await self.start_failure():
            failure = f"runs with its previous parameters, because it did not start with the new ones: {failure}. Correct them, and reload"
        if not self._is_reconciled:
            self._is_reconciled = True
            try:
                await self._apply(self._wanted, keeps_parameters=bool(failure))
                self._refusal = ""
            except SettingsRefused as error:
                self._refusal = f"has not applied {dotted_path(error.problems[0].path)}: {error.problems[0].sentence}"
        return clean(failure or self._refusal or await self._overridden(), 500)

    async def _overridden(self) -> str:
        if self._wanted is None or not self._wanted.parameters:
            return ""
        session = PostgresSession(self._instance)
        try:
            for name, file in await session.rows(_OVERRIDDEN):
                remedy = f"Run there: ALTER SYSTEM RESET {name}" if str(file).endswith(".auto.conf") else "Remove it there"
                return f"ignores {name} in postgres.parameters, because {file} overrides it. {remedy}"
        except (ActionError, psycopg.Error):
            pass
        finally:
            await session.disconnect()
        return ""

    async def change(self, wanted: WantedSettings) -> None:
        """Apply the settings of a reloaded file, also if the server has failed to start with them. Raises SettingsRefused."""
        await self._apply(wanted, keeps_parameters=False)
        self._wanted = wanted
        self._refusal = ""
        with contextlib.suppress(OSError):
            await asyncio.to_thread(self._files.forget_failure)

    async def _apply(self, wanted: WantedSettings, *, keeps_parameters: bool) -> None:
        async with self._lock, contextlib.AsyncExitStack() as undo:
            session = PostgresSession(self._instance)
            undo.push_async_callback(session.disconnect)
            try:
                await self._change_files(session, wanted, undo, keeps_parameters=keeps_parameters)
            except (ActionError, OSError, psycopg.Error) as error:
                if wanted.parameters or wanted.rules or (self._wanted is not None and (self._wanted.parameters or self._wanted.rules)):
                    raise SettingsRefused(
                        [Problem(wanted.rules_place[:-1], f"cannot apply the settings: {error_summary(error)}")]
                    ) from None
            undo.pop_all()
            await session.disconnect()

    async def _change_files(
        self, session: PostgresSession, wanted: WantedSettings, undo: contextlib.AsyncExitStack, *, keeps_parameters: bool
    ) -> None:
        """Write and reload the files. `undo` gets the steps that restore them. The rules of a stopped server wait for its start."""
        if not await asyncio.to_thread(is_initialised, self._instance.data_dir):
            return
        is_running = await _is_running(session)
        if not keeps_parameters and not await asyncio.to_thread(self._files.is_in_place, wanted.text):
            before = await asyncio.to_thread(self._files.current)
            undo.push_async_callback(_restore, session, lambda: self._files.write(before))
            if before and await rejection_of(self._instance, {}):  # or an invalid parameter could never be corrected
                await asyncio.to_thread(self._files.write, "")
            await validate_parameters(self._instance, wanted)
            await asyncio.to_thread(self._files.write, wanted.text)
            if is_running:
                await _load_parameters(session, wanted)
        if is_running:
            await _change_rules(session, wanted, undo)
        else:
            self._is_reconciled = False


async def _is_running(session: PostgresSession) -> bool:
    with contextlib.suppress(ActionError, psycopg.Error):
        return bool(await session.rows("SELECT 1"))
    return False


async def _load_parameters(session: PostgresSession, wanted: WantedSettings) -> None:
    """Reload the written parameters. Postgres only logs a certificate that it cannot load, and then shows `ssl = on` nevertheless."""
    invalid = [(str(name), error) for name, error in await session.rows(_INVALID_PARAMETERS) if name in wanted.places]
    if invalid:
        raise SettingsRefused([Problem(wanted.places[name], f"Postgres rejects it: {error}") for name, error in invalid])
    await _reload(session)
    place = next((place for name, place in wanted.places.items() if name.lower() == "ssl"), None)
    target = next(login.target for login in wanted.logins if not login.target.is_socket)
    if place is not None and (await session.rows("SHOW ssl"))[0][0] == "on" and await declines_tls(target):
        sentence = "Postgres could not turn TLS on; check ssl_cert_file and ssl_key_file, and see the server's log for the cause"
        raise SettingsRefused([Problem(place, sentence)])


async def _change_rules(session: PostgresSession, wanted: WantedSettings, undo: contextlib.AsyncExitStack) -> None:
    file = Path(str((await session.rows("SHOW hba_file"))[0][0]))
    before = await asyncio.to_thread(read_text, file)
    after = with_rules(before, (*wanted.own_rules, *wanted.rules))
    if after == before:
        return
    working = [login for login in wanted.logins if not await login_rejection(login)]
    undo.push_async_callback(_restore, session, lambda: rewrite(file, before))
    await asyncio.to_thread(rewrite, file, after)
    first_line = after.partition(BEGIN)[0].count("\n") + len(wanted.own_rules) + 2
    for line, error in await session.rows("SELECT line_number, error FROM pg_hba_file_rules WHERE error IS NOT NULL ORDER BY 1"):
        index = int(line or 0) - first_line
        if 0 <= index < len(wanted.rules):
            raise SettingsRefused([Problem((*wanted.rules_place, index), f"Postgres rejects this rule: {error}")])
        if "cannot match because" not in str(error):  # Postgres only warns of a rule for TLS while that is off
            raise SettingsRefused([Problem(wanted.rules_place, f"Postgres rejects line {line} of {file}: {error}")])
    await _reload(session)
    for login in working:
        if reason := await login_rejection(login):
            raise SettingsRefused([Problem(wanted.rules_place, f"these rules would lock quorate's {login.purpose} login out: {reason}")])


async def _reload(session: PostgresSession) -> None:
    """Reload, and wait until this session has done so. The postmaster reads the files before it serves another connection."""
    query = "SELECT pg_conf_load_time()::text"
    before = await session.rows(query)
    await session.rows("SELECT pg_reload_conf()")
    for _ in range(RELOAD_POLLS):
        if await session.rows(query) != before:
            return
        await asyncio.sleep(RELOAD_POLL_S)
    raise ActionError("Postgres did not reload its configuration; see its log")


async def _restore(session: PostgresSession, write: Callable[[], None]) -> None:
    with contextlib.suppress(ActionError, OSError, psycopg.Error):
        await asyncio.to_thread(write)
        await _reload(session)
