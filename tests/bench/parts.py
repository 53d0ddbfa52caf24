"""The programs that each contender needs. tests/install/needs.py obtains them."""

import os
from collections.abc import Sequence
from pathlib import Path

from tests.bench.contenders import Contender, Product
from tests.install import needs
from tests.install.parts import LogFunction, Missing
from tests.lab.coordinators import COORDINATORS

POSTGRES_BIN = Path("/", needs.POSTGRES_BIN)
PRODUCT_PARTS = {Product.PATRONI: "Patroni", Product.KEEPALIVED: "keepalived"}


def parts_of(contender: Contender) -> list[str]:
    tool = [PRODUCT_PARTS[contender.product]] if contender.product in PRODUCT_PARTS else []
    return [COORDINATORS[contender.coordinator].part, "nftables", "iproute2", contender.service.part, *tool]


def prepare(contenders: Sequence[Contender], log: LogFunction) -> dict[str, Missing]:
    """Obtain the programs that the contenders need, and return those that are unavailable. May raise system.NotConfirmed."""
    os.environ["PG_BIN"] = str(POSTGRES_BIN)
    needs.use_cache()
    names = {name for contender in contenders for name in parts_of(contender)}
    return {missing.part.name: missing for missing in needs.prepare(log, tuple(names))}
