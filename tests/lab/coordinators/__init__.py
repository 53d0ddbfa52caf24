"""The coordinators that a lab can run, by the name that `--coordinator` takes. The observer imports them, so they load no library."""

from collections.abc import Mapping

from tests.lab.coordinators.base import Coordinator
from tests.lab.coordinators.consul import Consul
from tests.lab.coordinators.etcd import Etcd

COORDINATORS: Mapping[str, Coordinator] = {
    "consul": Consul("Consul"),
    "etcd": Etcd("etcd"),
    "etcd-3.5": Etcd("etcd 3.5"),
    "etcd-3.6": Etcd("etcd 3.6"),
}
DEFAULT_COORDINATOR = "consul"
