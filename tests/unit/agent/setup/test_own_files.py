"""Each form of `quorate init` in a user's Git repository."""

import shutil
import subprocess
from pathlib import Path

import pytest
from docker.utils import exclude_paths

from agent.cli.main import run

GIT = shutil.which("git")
FILES = {
    ".gitignore": ".env\nanswers.yaml\npatroni.yml\n!*.token",
    ".env": "DB_PASSWORD=Sesame-1\nHEALTH=Sesame-2\nHOOK_SECRET=Sesame-3\n",
    "answers.yaml": "notifications: {team: {webhook: {url: 'https://example.test/Sesame-4'}}}\n",
    "patroni.yml": "scope: shop\nname: pg1\npostgresql: {connect_address: '192.0.2.11:5432', data_dir: /srv/pg, "
    "authentication: {replication: {username: repl, password: Sesame-5}}}\n",
    "compose.yaml": """\
services:
  db: {image: postgres, environment: {POSTGRES_PASSWORD: "${DB_PASSWORD}"}}
  web: {image: a, expose: [80], healthcheck: {test: "curl -f http://localhost/up?t=${HEALTH}"}}
  proxy: {image: traefik}
  hook: {image: a, expose: [80], labels: ["traefik.http.routers.a.rule=Path(`/${HOOK_SECRET}`)"]}
""",
}
STACK = "--from compose.yaml"
pytestmark = pytest.mark.usefixtures("compose")
HOSTS = "--from patroni.yml --yes --member pg2=192.0.2.12 --witness w=192.0.2.13 --output quorate.yaml"


@pytest.fixture(autouse=True)
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        Path(name).write_text(text)


def contents() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


@pytest.mark.parametrize("answers", ["", "--answers answers.yaml"])
@pytest.mark.parametrize("arguments", [STACK, f"{STACK} --output quorate.yaml", HOSTS])
def test_git_would_commit_no_secret(arguments: str, answers: str) -> None:
    subprocess.run([GIT, "init", "--quiet"], check=True, timeout=60)
    assert run(["init", *arguments.split(), *answers.split()]) == 0
    for directory in Path().rglob("secrets"):
        (directory / "own").write_text("Sesame-7")
    Path(".env").write_text(FILES[".env"].replace("Sesame-1", "Sesame-6"))
    assert run(["init", *arguments.split()]) == 0  # leaves backups
    added = subprocess.check_output([GIT, "ls-files", "--others", "--exclude-standard"], text=True, timeout=60).split()
    secrets = [b"Sesame", *(path.read_bytes().strip() for pattern in ("*.token", "*.key", "*.password") for path in Path().rglob(pattern))]
    assert [name for name in added if any(secret in Path(name).read_bytes() for secret in secrets)] == []
    assert answers or "quorate.yaml" in [Path(name).name for name in added]
    assert Path(".gitignore").read_text().startswith(FILES[".gitignore"])


def secrets_in_context(ignore_file: str) -> list[str]:
    """Return the files with a secret of `init` that Docker's SDK would send from the working directory."""
    lines = Path(ignore_file).read_text(encoding="utf-8-sig").splitlines()
    sent = map(Path, exclude_paths(".", [line.strip() for line in lines if line.strip() and not line.startswith("#")]))
    secrets = [b"Sesame", *(path.read_bytes().strip() for pattern in ("*.token", "*.key", "*.password") for path in Path().rglob(pattern))]
    written = [path for path in sent if path.is_file() and path.name not in FILES]
    assert written
    return [str(path) for path in written if any(secret in path.read_bytes() for secret in secrets)]


@pytest.mark.parametrize(
    ("service", "files"),
    [
        ("build: .", {}),
        ("build: .", {".dockerignore": ".env"}),
        ("build: .", {".dockerignore": "\ufeff/quorate/secrets\r\n  !**/*.token\r\n"}),
        ("build: .", {".dockerignore": "*\n!quorate\n"}),
        ("build: ., profiles: [tools]", {}),
        ("build: '${UNSET_HERE:-.}', profiles: [tools], env_file: absent.env", {}),
        ("build: {dockerfile: ci/App}", {"ci/App.dockerignore": ".env\n"}),
        ("build: {context: ci, additional_contexts: [all=.]}", {}),
        ("build: .", {".containerignore": ""}),
        ("image: a", {"Dockerfile": "FROM a\nCOPY . .\n"}),
        ("image: a", {"Dockerfile.prod.dockerignore": ""}),
    ],
)
def test_no_build_context_has_a_secret(service: str, files: dict[str, str]) -> None:
    Path("ci").mkdir()
    for name, text in (files | {"compose.yaml": f"{FILES['compose.yaml']}  app: {{{service}}}\n"}).items():
        Path(name).write_text(text)
    assert run(["init", *STACK.split(), "--answers", "answers.yaml"]) == 0
    ignore_files = {".dockerignore", *(name for name in files if name.endswith("ignore"))}
    assert {name: secrets_in_context(name) for name in ignore_files} == {name: [] for name in ignore_files}
    before = contents()
    assert run(["init", *STACK.split()]) == 0
    assert contents() == before
    assert not Path("ci/.dockerignore").exists()


def test_files_that_were_saved_on_windows_keep_their_line_ends() -> None:
    Path("Dockerfile").write_text("FROM a\n", encoding="utf-8")
    Path(".dockerignore").write_bytes(b"a\r\nb\r\n")
    assert run(["init", *STACK.split()]) == 0
    assert Path(".dockerignore").read_bytes() == b"a\r\nb\r\n/quorate/secrets\n"
    configuration = Path("quorate/quorate.yaml")
    configuration.write_bytes(configuration.read_bytes().replace(b"\n", b"\r\n"))
    before = contents()
    assert run(["init", *STACK.split()]) == 0
    assert contents() == before


def test_context_above_the_compose_file_has_no_secret() -> None:
    Path("deploy").mkdir()
    Path("deploy/compose.yaml").write_text("services: {app: {build: .., expose: [80]}}\n")
    assert run(["init", "--from", "deploy/compose.yaml"]) == 0
    assert secrets_in_context(".dockerignore") == []


def test_files_for_hosts_stay_out_of_a_build_context() -> None:
    Path("Dockerfile").touch()
    assert run(["init", *HOSTS.split()]) == 0
    assert secrets_in_context(".dockerignore") == []


def test_project_that_builds_nothing_gets_no_dockerignore() -> None:
    assert run(["init", *STACK.split()]) == 0
    assert list(Path().rglob(".dockerignore")) == []


@pytest.mark.parametrize(
    ("arguments", "name"),
    [
        (f"{STACK} --output quorate.yaml", "image/Dockerfile"),
        (f"{STACK} --output quorate.yaml", "image/source.tar.gz"),
        (STACK, "quorate/quorate.yaml"),
        (f"{STACK} --project-name live", "compose.quorate.yaml"),
        (HOSTS, "quorate.yaml"),
        (f"{HOSTS} --consul-config consul.hcl", "consul.hcl"),
        (f"{HOSTS} --consul-policy policy.hcl", "policy.hcl"),
        (f"{HOSTS} --etcd-config etcd", "etcd/pg2.env"),
        (f"{HOSTS} --etcd-policy user.sh", "user.sh"),
    ],
)
def test_users_file_is_not_replaced_and_nothing_is_written(arguments: str, name: str) -> None:
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text("defaults: {every: 9s}  # ours\n")
    before = contents()
    assert run(["init", *arguments.split()]) == 78
    assert contents() == before


def test_users_directory_keeps_its_mode() -> None:
    Path().chmod(0o700)
    assert run(["init", *STACK.split(), "--output", "quorate.yaml"]) == 0
    assert Path().stat().st_mode & 0o777 == 0o700
