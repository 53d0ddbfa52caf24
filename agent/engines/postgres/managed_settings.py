"""Applies `postgres.parameters` and `postgres.pg_hba` to the local server.

A change counts once new logins have worked with it. One that Postgres rejects, or that locks clients out, is taken back entirely: by this
agent, or by the next one if this one dies meanwhile.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import replace

import psycopg

from actions.base import ActionError, ActionTimeout, Guard
from actions.postgres.files import is_initialised
from actions.postgres.instance import PostgresInstance
from actions.postgres.lifecycle import Stop
from actions.postgres.managed_files import Contents, ParameterFiles
from actions.postgres.offline import read_setting, rejection_of
from actions.postgres.process import current_postmaster, request_reload
from actions.postgres.server_log import log_sizes
from actions.postgres.session import PostgresSession, error_summary, query_once
from agent.configuration.parsing.document import Problem, dotted_path
from agent.engines.contract import LoginResults, SettingsRefused
from agent.engines.postgres import lockouts
from agent.engines.postgres.loaded_settings import describe_values, require_loaded
from agent.engines.postgres.reader import TRANSIENT_REASONS
from agent.engines.postgres.wanted_settings import WantedSettings, validate_parameters
from agent.toolkit.clock import SystemClock
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from checks.network import ProbeFailed

_ERRORS = (ActionError, OSError, psycopg.Error, ProbeFailed)
_OVERRIDDEN = """
SELECT own.name, later.sourcefile FROM pg_file_settings AS own JOIN pg_file_settings AS later ON lower(later.name) = lower(own.name)
WHERE own.sourcefile LIKE '%.quorate.conf' AND later.seqno > own.seqno AND later.sourcefile <> own.sourcefile
  AND later.setting <> own.setting ORDER BY 1 LIMIT 1
"""

StartServer = Callable[[], Awaitable[object]]


class ManagedSettings:
    """Keeps one instance's files in line with quorate.yaml."""

    def __init__(
        self, instance: PostgresInstance, wanted: WantedSettings | None, ask_other_nodes: Callable[[], Awaitable[LoginResults]]
    ) -> None:
        self._instance = instance
        self._files = ParameterFiles(instance)
        self._wanted = wanted
        self._ask_other_nodes = ask_other_nodes
        self._lock = asyncio.Lock()
        self._is_reconciled = False
        self._is_trying_start = False
        self._refusal = ""
        """Why the settings with which the agent started could not be applied."""

    # ------------------------------------------------------------------ starts

    async def start(self, start_server: StartServer) -> None:
        """Start the server with the wanted parameters. If it fails to, or locks clients out, start it with those of its last start."""
        self._is_reconciled = False
        is_stopped = await in_thread(current_postmaster, self._instance.data_dir) is None
        fallback = await in_thread(self._prepare_start) if is_stopped else None
        self._is_trying_start = fallback is not None
        try:
            if fallback is None or self._wanted is None:
                await start_server()
            elif reason := await self._try_start(self._wanted, start_server):
                await self._fall_back(self._wanted, fallback, start_server, reason)
            if fallback is not None or (is_stopped and self._wanted is not None and self._wanted.parameters):
                with contextlib.suppress(ActionError, OSError):
                    await in_thread(self._files.record_start)
        finally:
            self._is_trying_start = False

    async def _try_start(self, wanted: WantedSettings, start_server: StartServer) -> str:
        """Return why the server did not start or locks clients out, or "". Raises ActionError if it is still starting."""
        try:
            return await lockouts.start_and_log_in(wanted, start_server)
        except ActionError as error:
            if isinstance(error, ActionTimeout) or await in_thread(current_postmaster, self._instance.data_dir) is not None:
                raise
            return str(error)

    def _prepare_start(self) -> str | None:
        """Write the parameters, and return those to fall back to. A failure here must not prevent the start."""
        with contextlib.suppress(ActionError, OSError):
            self._files.restore_rules()
        with contextlib.suppress(ActionError, OSError):
            if self._wanted is not None and is_initialised(self._instance.data_dir):
                text = self._wanted.text
                is_refused = self._files.failure(text) or (self._files.has_served() and self._wanted.risks(self._files.current()))
                if not self._files.is_in_place(text) and not is_refused:
                    self._files.write(text)
            return self._files.fallback()
        return None

    async def _fall_back(self, wanted: WantedSettings, fallback: str, start_server: StartServer, reason: str) -> None:
        """Start the server with the previous parameters. If it fails in the same way, they were not the cause, and are not kept."""
        try:
            failed = await in_thread(self._files.current)
            await in_thread(self._files.record_failure, failed, reason)
            await in_thread(self._files.write, fallback)
        except OSError:
            raise ActionError(reason) from None
        try:
            await self._start_again(start_server)
        except ActionError:
            if await in_thread(current_postmaster, self._instance.data_dir) is None:
                await in_thread(self._withdraw_fallback, failed)
            raise
        if await lockouts.lockout_after_start(wanted) == reason:
            await in_thread(self._withdraw_fallback, failed)
            await self._start_again(start_server)

    def _withdraw_fallback(self, parameters: str) -> None:
        with contextlib.suppress(OSError):
            self._files.write(parameters)
            self._files.forget_failure()

    async def _start_again(self, start_server: StartServer) -> None:
        if await in_thread(current_postmaster, self._instance.data_dir) is not None:
            await Stop(self._instance, PostgresSession(self._instance)).apply(Guard())
        await start_server()

    async def start_failure(self) -> str:
        """Return why the server did not start with the wanted parameters, or "" if it has not failed to."""
        with contextlib.suppress(ActionError, OSError):
            return "" if self._wanted is None else await in_thread(self._files.failure, self._wanted.text)
        return ""

    # ------------------------------------------------------------------ reloads

    def note_replaced_files(self) -> None:
        """Apply the settings again, because a base backup brings the files of another member."""
        self._is_reconciled = False

    async def reconcile(self) -> str:
        """Apply the settings once after each start of the agent or the server. Return why that was refused, or ""."""
        async with self._lock:
            if self._wanted is not None and not self._is_reconciled:
                self._is_reconciled = True
                try:
                    await self._apply(self._wanted, is_reload=False)
                    self._refusal = ""
                except SettingsRefused as error:
                    self._refusal = f"has not applied {dotted_path(error.problems[0].path)}: {error.problems[0].sentence}"
        return self._refusal

    async def warning(self) -> str:
        """Reconcile, and return why the server does not have the wanted settings, or ""."""
        refusal = await self.reconcile()
        if failure := await self.start_failure():
            failure = f"runs with its previous parameters, because it did not start with the new ones: {failure}. Correct them, and reload"
        return clean(failure or refusal or await self._overridden(), 500)

    async def _overridden(self) -> str:
        if self._wanted is None or not self._wanted.parameters:
            return ""
        try:
            for name, file in await query_once(self._instance, _OVERRIDDEN):
                remedy = f"Run there: ALTER SYSTEM RESET {name}" if str(file).endswith(".auto.conf") else "Remove it there"
                return f"ignores {name} in postgres.parameters, because {file} overrides it. {remedy}"
        except ActionError, psycopg.Error:
            pass
        return ""

    async def change(self, wanted: WantedSettings) -> tuple[str, ...]:
        """Apply the settings of a reloaded file, also if the server has failed to start with them, and describe the result.

        Raises SettingsRefused.
        """
        async with self._lock:
            notes = await self._apply(wanted, is_reload=True)
            self._wanted = wanted
            self._refusal = ""
            with contextlib.suppress(OSError):
                await in_thread(self._files.forget_failure)
        return tuple(notes)

    async def _apply(self, wanted: WantedSettings, *, is_reload: bool) -> list[str]:
        is_used = any(
            settings is not None and (settings.parameters or settings.own_rules or settings.rules) for settings in (wanted, self._wanted)
        )
        try:
            if not await in_thread(is_initialised, self._instance.data_dir):
                return []
            is_stopped = await in_thread(current_postmaster, self._instance.data_dir) is None
            failure = None if is_stopped else await lockouts.admin_failure(wanted)
            if is_stopped or self._is_trying_start or (failure is not None and failure.reason in TRANSIENT_REASONS):
                self._is_reconciled = False
                if is_reload:
                    await self._prepare_for_later(wanted)
                return ["Postgres does not accept connections now, and gets the settings when it does"] if is_used else []
            keeps_parameters = not is_reload and bool(await self.start_failure())
            return await self._apply_to_running(wanted, keeps_parameters=keeps_parameters, is_locked_out=failure is not None)
        except _ERRORS as error:
            if is_used:
                raise SettingsRefused([Problem(wanted.rules_place[:-1], f"cannot apply the settings: {error_summary(error)}")]) from None
        return []

    async def _prepare_for_later(self, wanted: WantedSettings) -> None:
        """Validate the parameters, and write those of a stopped server, which an operator may start. The rules wait for its start."""
        if not await in_thread(self._files.is_in_place, wanted.text):
            await self._validate(wanted)
            if await in_thread(current_postmaster, self._instance.data_dir) is None and not self._is_trying_start:
                await in_thread(self._files.write, wanted.text)

    async def _validate(self, wanted: WantedSettings) -> None:
        current = await in_thread(self._files.current)
        if risks := wanted.risks(current):
            raise SettingsRefused(risks)
        if not current or not await rejection_of(self._instance, {}):
            await validate_parameters(self._instance, wanted)
            return
        await in_thread(self._files.write, "")  # or an invalid parameter in that file could never be corrected
        try:
            await validate_parameters(self._instance, wanted)
        finally:
            await in_thread(self._files.write, current)

    async def _apply_to_running(self, wanted: WantedSettings, *, keeps_parameters: bool, is_locked_out: bool) -> list[str]:
        found = await in_thread(self._files.contents, await self._hba_file())
        new = found.changed_to(found.parameters if keeps_parameters else wanted.text, (*wanted.own_rules, *wanted.rules))
        working = await in_thread(self._files.working)
        if working is None and not (found.parameters or found.rules or new.parameters or new.rules):
            return []
        if working is not None and (working.parameters, working.rules) != (found.parameters, found.rules):
            old = found.changed_to(working.parameters, working.rules)  # what was found has never been proven
        else:
            fallback = await in_thread(self._files.fallback) if is_locked_out and working is None else None
            old = found if fallback is None else replace(found, parameters=fallback)
        if old != found or is_locked_out:
            await self._load(old)
            is_locked_out = await lockouts.admin_failure(wanted) is not None
        if is_locked_out:
            self._is_reconciled = False  # the cause may pass
        else:
            await in_thread(self._files.record_working, old)
        if new == old:
            return ["Postgres refuses new sessions"] if is_locked_out else await describe_values(self._instance, wanted, ())
        if new.parameters != old.parameters and not keeps_parameters:
            await self._validate(wanted)
        return await self._prove(wanted, old, new)

    async def _prove(self, wanted: WantedSettings, old: Contents, new: Contents) -> list[str]:
        """Load the new files, and keep them only if every login that worked before still does."""
        before = await lockouts.local_lockouts(wanted)
        if lockouts.ADMIN not in before:
            before |= lockouts.remote_lockouts(wanted, await self._ask_other_nodes())
        sizes = await in_thread(log_sizes, self._instance)
        signalled_wall_s = SystemClock().wall_s()
        try:
            await self._load(new)
            answers: LoginResults = {}
            if not (lockout := lockouts.first_new(before, await lockouts.local_lockouts(wanted))):
                await require_loaded(self._instance, wanted, old, new, signalled_wall_s, sizes)
                answers = await self._ask_other_nodes()
                lockout = lockouts.first_new(before, lockouts.remote_lockouts(wanted, answers))
            changed = {line.partition(" = ")[0] for line in {*old.parameters.splitlines()[1:]} ^ {*new.parameters.splitlines()[1:]}}
            if not lockout:
                notes = await describe_values(self._instance, wanted, changed)
                await in_thread(self._files.record_working, new)
                nodes = ", ".join(node for node, failures in answers.items() if failures == ())
                return [*notes, f"new logins work from {nodes}" if nodes else "no other node has confirmed a new login"]
        except BaseException:
            await self._load(old)
            raise
        await self._load(old)
        remaining = lockouts.first_new(before, await lockouts.local_lockouts(wanted))
        outcome = "The previous settings do not help; check the server's other files" if remaining else "The change was undone"
        place = wanted.rules_place if new.hba != old.hba and not changed else wanted.rules_place[:-1]
        if len(places := [wanted.places[name] for name in changed if name in wanted.places]) == 1 and new.hba == old.hba:
            place = places[0]
        raise SettingsRefused([Problem(place, f"with these settings, {lockout}. {outcome}")])

    async def _load(self, contents: Contents) -> None:
        await in_thread(self._files.put, contents)
        await in_thread(request_reload, self._instance.data_dir)

    async def _hba_file(self) -> str:
        try:
            return str((await query_once(self._instance, "SHOW hba_file"))[0][0])
        except ActionError, psycopg.Error:
            return await read_setting(self._instance, "hba_file")
