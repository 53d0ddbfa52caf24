"""`quorate completion` prints typer's script for a shell. The script runs quorate at each Tab."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

import typer
from typer.testing import CliRunner

from agent.cli.main import COMPLETION_VARIABLE, root_app

app = typer.Typer()


class Shell(StrEnum):
    """A shell that `completion` supports."""

    BASH = "bash"
    ZSH = "zsh"
    FISH = "fish"


@app.command()
def completion(shell: Annotated[Shell, typer.Argument(metavar="SHELL", help="bash, zsh or fish.", show_default=False)]) -> None:
    """Print the completion script for a shell.

    Save it as ~/.local/share/bash-completion/completions/quorate or ~/.config/fish/completions/quorate.fish. For zsh, save it anywhere, and
    source it in ~/.zshrc after compinit. The Debian package installs the script for bash.

    Example: quorate completion bash
    """
    typer.echo(completion_script(shell), nl=False)


def completion_script(shell: Shell) -> str:
    """Return the script for this shell. typer's public interface can only print it, so its output is captured."""
    return CliRunner().invoke(root_app(), env={COMPLETION_VARIABLE: f"source_{shell}"}, catch_exceptions=False).stdout
