"""Whether a member's paths and programs fit together. No server is needed, so a file can be checked ahead of a major upgrade."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from functools import partial

from actions.postgres.installation import other_cluster_problem, other_version_problem
from actions.postgres.managed_files import ParameterFiles
from actions.postgres.misplaced_data import is_cluster
from agent.decision.severity import Severity
from agent.engines.postgres.root_commands import with_owner
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition
from agent.preconditions.local_postgres import local_postgres
from agent.toolkit.threads import in_thread
lazy from actions.postgres.pgbackrest_support import support_problem
lazy from agent.engines.postgres.backups import stanza_of

_error = partial(precondition, Scope.MEMBER, Severity.INFO, only_in_check=True, in_check=Severity.CRITICAL)


@_error(consequence="the agent could not start the server", remedy="Correct the key that the message names")
async def postgres_paths(context: Context) -> AsyncIterator[Observation]:
    """`data_dir`, `bin_dir` and `config_file` belong to the same cluster and major version."""
    instance = await in_thread(with_owner, local_postgres(context))
    main_file = ParameterFiles(instance).main_file
    if await in_thread(lambda: is_cluster(instance.data_dir) and not os.access(main_file, os.F_OK)):
        yield failed("config_file", f"{main_file} does not exist on {context.node}", remedy="Correct `config_file`")
    elif problem := await other_cluster_problem(instance):
        yield failed("config_file", problem, remedy="Correct `config_file` or `data_dir`")
    if problem := await other_version_problem(instance):
        yield failed("bin_dir", problem, remedy="Correct `bin_dir` or `data_dir`")


@_error(consequence="no WAL would be archived", remedy="Install a newer pgBackRest", applies=lambda context: context.group.backups)
async def pgbackrest_version(context: Context) -> AsyncIterator[Observation]:
    """The installed pgBackRest supports the member's version of Postgres."""
    if problem := await support_problem(await in_thread(stanza_of, context.configuration, context.group_name, context.node)):
        yield failed("", problem)
