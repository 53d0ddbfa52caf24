"""The configuration of the HAProxy that runs in place of a Compose project's Postgres. Pure."""

from __future__ import annotations

from agent.setup.compose.group import PROXY_HEALTH_PORT, SOCKET_DIRS, Adoption
from agent.setup.compose.override import API_PORT
from agent.setup.own_files import MARKER


def haproxy_configuration(adoption: Adoption) -> str:
    """Return the file's text. Clients in the proxy's container reach the primary's Unix socket, so they log in as they did before."""
    socket = f".s.PGSQL.{adoption.port}"
    servers = "".join(f"    server {member} {adoption.address(member)}:{adoption.port}\n" for member in adoption.members)
    local_servers = "".join(f"    server {member} /run/{member}/{socket} track primary/{member}\n" for member in adoption.members)
    choices = "".join(f"    use-server {member} if {{ srv_is_up(leader/{member}) }}\n" for member in adoption.members)
    loopback = "    use_backend local if { src 127.0.0.1 }\n" if adoption.trusts_loopback else ""
    return f"""\
{MARKER}. HAProxy sends each client to the member whose agent reports that it is the primary.
global
    maxconn 4000
    no strict-limits
    uid {adoption.uid}
    set-var proc.started date()

defaults
    mode tcp
    option tcpka
    timeout connect 2s
    retries 0  # a retry would keep the client on a dead server after another has been promoted
    timeout client 24d
    timeout server 24d
    default-server on-marked-down shutdown-sessions

listen primary
    bind :{adoption.port}
    # A server counts as up until its first check, so the first clients of a new process wait for that.
    tcp-request inspect-delay 3s
    tcp-request content accept if {{ date(-3),sub(proc.started) gt 0 }} || WAIT_END
{loopback}    # A server keeps its clients while its agent restarts. New clients prefer the one that has just been confirmed.
    option httpchk HEAD /groups/{adoption.group}/leader
    timeout check 1s
    default-server check port {API_PORT} inter 500ms rise 1 fall 7
{choices}{servers}
backend leader
    option httpchk HEAD /groups/{adoption.group}/leader
    timeout check 1s
    default-server check port {API_PORT} inter 500ms rise 1 fall 1
{servers}
listen local
    bind {SOCKET_DIRS[0]}/{socket} mode 777
    tcp-request inspect-delay 3s
    tcp-request content accept if {{ date(-3),sub(proc.started) gt 0 }} || WAIT_END
{choices}{local_servers}
frontend health
    mode http
    bind 127.0.0.1:{PROXY_HEALTH_PORT}
    monitor-uri /
    monitor fail if {{ nbsrv(primary) eq 0 }} || {{ date(-3),sub(proc.started) le 0 }}
"""
