from __future__ import annotations

import os

import pytest
import trustme

from checks.cloudspace.kubeconfig import InlineTrust
from checks.network import ProbeFailed


def test_certificates_and_keys_need_no_file() -> None:
    authority = trustme.CA()
    own = authority.issue_cert("me.example.test")
    trust = InlineTrust(ca_data=authority.cert_pem.bytes(), cert_data=own.cert_chain_pems[0].bytes(), key_data=own.private_key_pem.bytes())
    open_files = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 (names alone)
    assert len(trust.lasting_context().get_ca_certs()) == 1
    assert len(os.listdir("/proc/self/fd")) == open_files  # noqa: PTH208
    assert "PRIVATE" not in repr(trust)


def test_what_is_none_is_said_to_stand_in_the_kubeconfig() -> None:
    with pytest.raises(ProbeFailed, match="cannot read the CA certificates in the kubeconfig"):
        InlineTrust(ca_data=b"hunter2").context()
    with pytest.raises(ProbeFailed, match="client certificate from the kubeconfig"):
        InlineTrust(cert_data=b"hunter2").context()
    with pytest.raises(ProbeFailed, match="no client-certificate"):
        InlineTrust(key_data=b"hunter2").context()
