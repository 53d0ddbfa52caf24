import ssl
from pathlib import Path

import pytest
import trustme

from agent.configuration.redis_tls import redis_context
from agent.configuration.sections.instances import Redis, RedisTls
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.tls import ReloadingTlsContext

PLAIN = Redis(data_dir=Path("/d"), config_file=Path("/c"))


def test_redis_tls_verifies_the_ca_but_not_the_host_name(tmp_path: Path) -> None:
    assert redis_context(PLAIN) is None
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = ca.issue_cert("agent.example.test").private_key_and_cert_chain_pem
    certificate.write_to_path(tmp_path / "own.pem")
    context = redis_context(PLAIN.model_copy(update={"tls": RedisTls(ca=tmp_path / "ca.pem", cert=tmp_path / "own.pem")}))
    assert isinstance(context, ReloadingTlsContext)
    assert (context.latest().check_hostname, context.latest().verify_mode) == (False, ssl.CERT_REQUIRED)


def test_unreadable_ca_file_raises_configuration_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"redis\.tls: cannot load .*none\.pem"):
        redis_context(PLAIN.model_copy(update={"tls": RedisTls(ca=tmp_path / "none.pem")}))
