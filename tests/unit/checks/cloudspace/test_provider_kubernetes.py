import pytest
from pydantic import ValidationError

from checks.base import RunLog
from checks.cloudspace.provider_kubernetes import KubernetesOptions
from checks.network import Progress


async def test_provider_reports_the_configured_pools_and_labels() -> None:
    options = KubernetesOptions.model_validate({"pools": {"a": {"nodes": 4}, "b": {"min": 4, "max": 25}}})
    facts = await options.connect("alpha-east").query(Progress(RunLog()))
    assert [(pool.name, pool.wanted, pool.min, pool.max) for pool in facts.pools] == [("a", 4, None, None), ("b", None, 4, 25)]
    assert "eks.amazonaws.com/nodegroup" in options.labels
    assert KubernetesOptions(pool_label="mine").labels == ("mine",)


@pytest.mark.parametrize("pool", [{"nodes": 4, "min": 2}, {"min": 5, "max": 4}, {"nodes": -1}])
def test_inconsistent_pool_sizes_are_rejected(pool: dict[str, int]) -> None:
    with pytest.raises(ValidationError):
        KubernetesOptions.model_validate({"pools": {"a": pool}})
