import subprocess
import sys

from tests.polling import WAIT_LIMIT_S

SCRIPT = """
import sys, agent.toolkit.clients.consul_requests
print("requests" in sys.modules)
import wave, consul
print("wave" in sys.modules, consul.Consul.__name__, "requests" in sys.modules)
"""


def test_transport_of_py_consul_is_loaded_only_if_a_plugin_uses_it() -> None:
    output = subprocess.run([sys.executable, "-c", SCRIPT], check=True, capture_output=True, text=True, timeout=WAIT_LIMIT_S).stdout
    assert output.splitlines() == ["False", "True Consul True"]
