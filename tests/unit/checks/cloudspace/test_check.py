import pytest
from pydantic import ValidationError

from checks.cloudspace.check import CloudspaceOptions


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"cloudspace": "alpha-east", "url": f"http://{host}:{port}", "token": "hunter2"}


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        ({"kubeconfig": "/a", "url": "https://x"}, "expected kubeconfig or url, not both"),
        ({"url": "https://x", "token": "a", "token_file": "/a"}, "expected token or token_file, not both"),
        ({"kubeconfig": "/a", "token_file": "/a"}, "require url"),
        ({"kubeconfig": "/a", "cert": "/a"}, "require url"),
        ({"context": "a"}, "context requires kubeconfig"),
        ({"provider": {"type": "kubernets"}}, "kubernetes"),
        ({"cloudspace": "a b"}, "cloudspace"),
    ],
)
def test_conflicting_or_invalid_options_are_rejected(options: dict[str, object], sentence: str) -> None:
    with pytest.raises(ValidationError, match=sentence):
        CloudspaceOptions.model_validate({"cloudspace": "alpha-east", **options})
