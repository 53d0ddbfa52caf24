"""A real S3 server on loopback, with TLS: SeaweedFS.

with SeaweedFS() as s3:
    repositories.options |= s3.repository_options(2)
"""

import json
import os
import shutil
import signal
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Self

import boto3
import trustme
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from prometheus_client.parser import text_string_to_metric_families

from agent.demo.throwaway_postgres import free_port
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.servers.one_process import wait_for_startup
from tests.servers.postgres import make_server_dir

BUCKET = "backups"
KEY = "test-key"
SECRET = "test-secret"
PARTS = ("master", "volume", "filer", "s3")


class SeaweedFS:
    """One process with one bucket."""

    host = "localhost"
    """pgBackRest does not accept a certificate for an IP address."""

    def __init__(self) -> None:
        self.program = require_part("SeaweedFS")
        self.directory = make_server_dir("q-s3-")
        self.port = free_port()
        self._metrics_port = free_port()
        self.ca_file = self.directory / "ca.pem"
        self._process: subprocess.Popen[bytes] | None = None
        self._sockets: list[Path] = []

    def __enter__(self) -> Self:
        authority = trustme.CA()
        issued = authority.issue_cert(self.host)
        authority.cert_pem.write_to_path(str(self.ca_file))
        self.ca_file.chmod(0o644)
        issued.cert_chain_pems[0].write_to_path(str(self.directory / "cert.pem"))
        issued.private_key_pem.write_to_path(str(self.directory / "key.pem"))
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
        (self.directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        ports = {f"{part}.port{kind}": free_port() for part in PARTS for kind in ("", ".grpc")}
        self._sockets = [path for port in ports.values() for path in (Path(f"/tmp/seaweedfs-{part}-grpc-{port}.sock") for part in PARTS)]
        options = {
            **ports,
            "s3.port": self.port,
            "metricsPort": self._metrics_port,
            "s3.port.iceberg": 0,
            "s3.localSocket": "s3.sock",
            "filer.localSocket": "filer.sock",
            "ip": "127.0.0.1",
            "ip.bind": "127.0.0.1",
            "dir": self.directory,
            "master.telemetry": "false",
            "master.volumeSizeLimitMB": 1024,
            "volume.max": 100,
            "s3.config": "s3.json",
            "s3.cert.file": "cert.pem",
            "s3.key.file": "key.pem",
        }
        command = [str(self.program), "server", "-s3", *(f"-{name}={value}" for name, value in options.items())]
        with (self.directory / "log").open("wb") as log:
            self._process = subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log)
        try:
            wait_for_startup(self._create_bucket, self._process, self.directory / "log")
        except BaseException:
            self.__exit__()
            raise
        return self

    def client(self) -> closing:
        config = Config(proxies={}, s3={"addressing_style": "path"}, connect_timeout=20, read_timeout=20, retries={"total_max_attempts": 1})
        session = boto3.Session(aws_access_key_id=KEY, aws_secret_access_key=SECRET, region_name="us-east-1")
        return closing(session.client("s3", endpoint_url=self.url, verify=str(self.ca_file), config=config))

    def _create_bucket(self) -> bool:
        with self.client() as client:
            try:
                client.create_bucket(Bucket=BUCKET)
            except BotoCoreError, ClientError:
                return False
        return True

    def requests(self) -> int:
        """Return the number of S3 requests that the server has answered."""
        with closing(HTTPConnection("127.0.0.1", self._metrics_port, timeout=WAIT_LIMIT_S)) as connection:
            connection.request("GET", "/metrics")
            families = text_string_to_metric_families(connection.getresponse().read().decode())
        return round(sum(sample.value for family in families if family.name == "SeaweedFS_s3_request" for sample in family.samples))

    @property
    def url(self) -> str:
        return f"https://{self.host}:{self.port}"

    def repository_options(self, number: int) -> dict[str, str]:
        """Return the pgbackrest.conf options for an encrypted repository in the bucket."""
        options = {
            "type": "s3",
            "path": "/pgbackrest",
            "s3-endpoint": self.host,
            "storage-port": str(self.port),
            "storage-ca-file": str(self.ca_file),
            "s3-uri-style": "path",
            "s3-bucket": BUCKET,
            "s3-region": "test",
            "s3-key": KEY,
            "s3-key-secret": SECRET,
            "cipher-type": "aes-256-cbc",
            "cipher-pass": "test-passphrase",
            "bundle": "y",
        }
        return {f"repo{number}-{name}": value for name, value in options.items()}

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal to the server, such as SIGSTOP to freeze it or SIGCONT to resume it."""
        assert self._process is not None
        os.kill(self._process.pid, number)

    def __exit__(self, *_: object) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait(WAIT_LIMIT_S)
            for socket in self._sockets:
                socket.unlink(missing_ok=True)
        shutil.rmtree(self.directory, ignore_errors=True)
