"""Installs quorate into an empty environment outside the checkout, with pip, pipx and uv, from the wheel and from git."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent import __version__
from tests.lab.network import ROOT
from tests.plugins.left_out import require_part

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900)]


def shell(script: str, home: Path) -> str:
    """Run a script in a clean environment without a package index, and return its output."""
    wheels = str(require_part("wheels"))
    offline = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": wheels, "UV_OFFLINE": "1", "UV_FIND_LINKS": wheels, "UV_PYTHON": sys.executable}
    environment = {"HOME": str(home), "PATH": f"{home}/.local/bin:{os.defpath}", **offline}
    return subprocess.run(["/bin/sh", "-ec", script], check=True, cwd=home, env=environment, stdout=subprocess.PIPE, text=True).stdout


@pytest.fixture(scope="module")
def workspace(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a git repository of the current checkout, its wheel, and the installers."""
    home = tmp_path_factory.mktemp("desk")
    shell(f"mkdir quorate; (cd {ROOT}; git ls-files -co --exclude-standard | tar -c --ignore-failed-read -T -) | tar -xC quorate", home)
    shell("cd quorate; git init -q; git add .; git -c user.name=q -c user.email=q@example.test commit -qm all", home)
    shell(f"{sys.executable} -m venv tools; tools/bin/pip wheel -q --no-deps ./quorate", home)
    subprocess.run([home / "tools/bin/pip", "install", "-q", "pipx", "uv"], check=True, timeout=600)
    return home


@pytest.fixture(params=["wheel", "git"])
def url(request: pytest.FixtureRequest, workspace: Path) -> str:
    return next(workspace.glob("*.whl")).as_uri() if request.param == "wheel" else f"git+{(workspace / 'quorate').as_uri()}"


def test_an_installation_by_pip_runs_the_demo(tmp_path: Path, url: str) -> None:
    url = url.replace("git+file:///", "git+file://localhost/")  # pip 23 rejects this kind of URL without a host
    shell(f"{sys.executable} -m venv empty; empty/bin/pip install -q 'quorate[demo] @ {url}'", tmp_path)
    outcome = json.loads(shell("empty/bin/quorate demo --output json", tmp_path).splitlines()[-1])
    assert outcome["acknowledged"] > 0
    assert outcome["lost"] == 0
    assert shell("empty/bin/python -m quorate --version", tmp_path) == f"quorate {__version__}\n"
    shell("empty/bin/python -c 'import checks.base, quorate.checks; assert quorate.checks.Check is checks.base.Check'", tmp_path)


@pytest.mark.parametrize("installer", ["pipx install", "uv tool install"])
def test_pipx_and_uv_install_the_agent_and_the_watchdog(workspace: Path, tmp_path: Path, installer: str, url: str) -> None:
    shell(f"{workspace}/tools/bin/{installer} 'quorate[net] @ {url}'", tmp_path)
    assert shell("quorate --version", tmp_path) == f"quorate {__version__}\n"
    assert "--state-dir" in shell("quorate watchdog --help", tmp_path)
    assert " is valid (" in shell(f"quorate config check {workspace}/quorate/config/examples/postgres-three-hosts/quorate.yaml", tmp_path)
    shell("quorate files grafana --to grafana; quorate files config/systemd --to systemd", tmp_path)
    shell(f"diff -r grafana {workspace}/quorate/grafana; diff -r systemd {workspace}/quorate/config/systemd", tmp_path)
