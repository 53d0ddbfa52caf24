"""`quorate completion` prints a script for a shell. It lists all commands and options, because running quorate at each key is too slow."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from typing import Annotated, Any

import typer

from agent.cli.main import full_command_group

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
    source it in ~/.zshrc after compinit. Save it again after an upgrade. The Debian package installs the script for bash.

    Example: quorate completion bash
    """
    typer.echo(completion_script(shell), nl=False)


def completion_script(shell: Shell) -> str:
    """Return the script for this shell."""
    subcommands: dict[str, list[str]] = {}
    options: dict[str, list[str]] = {}
    for names, command in commands_of(full_command_group()):
        for depth, name in enumerate(names):
            if name not in subcommands.setdefault(" ".join(names[:depth]), []):
                subcommands[" ".join(names[:depth])].append(name)
        options[" ".join(names)] = [option for parameter in command.params for option in parameter.opts if option.startswith("--")]
    if shell is Shell.FISH:
        return _fish_script(subcommands, options)
    return ("autoload -U +X bashcompinit && bashcompinit\n" if shell is Shell.ZSH else "") + _bash_script(subcommands, options)


def _bash_script(subcommands: dict[str, list[str]], options: dict[str, list[str]]) -> str:
    cases = [f"""        "{before}") offered="{" ".join(names)}" ;;""" for before, names in subcommands.items()]
    cases += [
        f"""        "{before}"*) [[ "$typed" != -* ]] || offered="{" ".join(names)} --help" ;;""" for before, names in options.items()
    ]
    return f"""_quorate() {{
    local offered="" typed="${{COMP_WORDS[COMP_CWORD]}}" before="" index
    for ((index = 1; index < COMP_CWORD; index++)); do before="${{before:+$before }}${{COMP_WORDS[index]}}"; done
    case "$before" in
{chr(10).join(cases)}
    esac
    COMPREPLY=($(compgen -W "$offered" -- "$typed"))
}}
complete -o default -F _quorate quorate
"""


def _fish_script(subcommands: dict[str, list[str]], options: dict[str, list[str]]) -> str:
    lines = ["function __quorate_after", "    set -l typed (commandline -opc)", '    string match -q -- $argv[1] "$typed[2..-1]"', "end"]
    lines += [f"""complete -c quorate -f -n '__quorate_after "{before}"' -a '{" ".join(names)}'""" for before, names in subcommands.items()]
    for before, names in options.items():
        lines.append(
            f"""complete -c quorate -n '__quorate_after "{before}*"' {" ".join(f"-l {name[2:]}" for name in (*names, "--help"))}"""
        )
    return "\n".join(lines) + "\n"


def commands_of(root: Any) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yield each command with the names that invoke it, in the order of the help text."""
    for name, command in root.commands.items():
        if subcommands := getattr(command, "commands", None):
            yield from (((name, subcommand_name), subcommand) for subcommand_name, subcommand in subcommands.items())
        else:
            yield (name,), command
