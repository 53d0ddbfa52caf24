"""A real, private Docker Engine without a network or a registry. Its only image is built from this machine's shell.

with DockerServer(require_part("Docker")) as docker:
    docker.start()
    docker.create("job", "exec sleep 60")
"""

import contextlib
import re
import subprocess
import tarfile
from pathlib import Path

from tests.servers.one_process import STOP_TIMEOUT_S, OneProcess

IMAGE = "shell"
PROGRAMS = ("/bin/sh", "/bin/sleep")
LIBRARY = re.compile(r"/\S+\.so\S*")


class DockerServer(OneProcess):
    """A Docker Engine in its own directory. Needs root."""

    def __init__(self, daemon: Path) -> None:
        super().__init__("docker")
        self._daemon = daemon
        self.host = f"unix://{self.directory}/docker.sock"

    def start(self) -> None:
        """Start or restart the engine, and wait until it responds."""
        path_options = (f"--data-root={self.directory}/data", f"--exec-root={self.directory}/exec", f"--pidfile={self.directory}/pid")
        self.run(self._daemon, *path_options, f"--host={self.host}", "--bridge=none", "--iptables=false", "--ip6tables=false")
        self.wait_for_startup(self._is_ready)
        if not self.cli("images", "--quiet", IMAGE):
            self.cli("import", str(self._make_image()), IMAGE)

    def _is_ready(self) -> bool:
        with contextlib.suppress(subprocess.CalledProcessError):
            return bool(self.cli("info", "--format={{.ID}}"))
        return False

    def _make_image(self) -> Path:
        image = self.directory / "image.tar"
        output = subprocess.run(("/usr/bin/ldd", *PROGRAMS), check=True, capture_output=True, text=True, timeout=240).stdout
        with tarfile.open(image, "w", dereference=True) as tar:
            for path in {*PROGRAMS, *LIBRARY.findall(output)}:
                tar.add(path)
        return image

    def cli(self, *args: str) -> str:
        """Run the `docker` command against this engine and return its output."""
        command = ("docker", f"--host={self.host}", *args)
        return subprocess.run(command, check=True, capture_output=True, text=True, timeout=240).stdout.strip()

    def create(self, name: str, script: str, *options: str) -> None:
        """Create a container that runs `script` in a shell, replacing any container of that name. It is not started."""
        self.remove(name)
        self.cli("create", f"--name={name}", "--network=none", *options, IMAGE, "/bin/sh", "-c", script)

    def remove(self, name: str) -> None:
        """Remove the container, even if it is running."""
        with contextlib.suppress(subprocess.CalledProcessError):
            self.cli("rm", "--force", name)

    @property
    def own_containerd(self) -> int | None:
        """The pid of the engine's private containerd, which reports container exits, or None if it uses the machine's."""
        file = self.directory / "exec" / "containerd" / "containerd.pid"
        return int(file.read_text(encoding="ascii")) if file.exists() else None

    def kill(self) -> None:
        """Remove all containers and stop the Docker Engine. Removing them first lets it exit at once and stop its helper processes."""
        if self._process is not None and self._process.poll() is None:
            self.thaw()
            for container in self.cli("ps", "--all", "--quiet").split():
                self.remove(container)
            self.ask_to_stop()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(STOP_TIMEOUT_S)
        super().kill()
