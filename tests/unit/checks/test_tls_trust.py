import ssl
from pathlib import Path

import pytest
import trustme

from agent.toolkit.security.tls import Tls
from checks.network import ProbeFailed, Reason
from checks.tls_trust import context_for, explain_certificate, explain_handshake


def test_only_the_configured_ca_is_trusted(tmp_path: Path) -> None:
    trustme.CA().cert_pem.write_to_path(str(tmp_path / "ca.pem"))
    assert len(Tls(ca=tmp_path / "ca.pem").load().get_ca_certs()) == 1


def test_a_file_that_cannot_be_read_is_a_local_failure(tmp_path: Path) -> None:
    with pytest.raises(ProbeFailed, match=str(tmp_path / "ca.pem")) as caught:
        context_for(Tls(tmp_path / "ca.pem"))
    assert caught.value.failure.reason is Reason.TLS_CLIENT


def test_expired_certificate_is_a_target_failure_and_an_untrusted_one_a_tls_failure() -> None:
    expired = ssl.SSLCertVerificationError("x")
    unknown = ssl.SSLCertVerificationError("x")
    expired.verify_code = 10
    unknown.verify_code = 20
    unknown.verify_message = "unable to get\nlocal issuer"
    assert explain_certificate(expired, "x").reason is Reason.FAILED
    failure = explain_certificate(unknown, "x")
    assert (failure.reason, failure.sentence) == (Reason.TLS, "the certificate of x failed verification: unable to get local issuer")


def test_handshake_error_is_reported_in_readable_text() -> None:
    failure = explain_handshake("TLSV13_ALERT_CERTIFICATE_REQUIRED", "x")
    assert failure.sentence == "the TLS handshake with x failed: tlsv13 alert certificate required"
    assert explain_handshake(None, "x").reason is Reason.TLS
