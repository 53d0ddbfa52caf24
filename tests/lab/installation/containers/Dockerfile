# Stands in for the public images of compose.yaml, with their users and their folders. All are one Debian 12 tree, so they have
# ps, ip and Python 3.11, which the real ones may lack, and Debian's versions of the servers. They declare no VOLUME, WORKDIR or ENTRYPOINT.
# - postgres:17-bookworm (docker-library/postgres, 17/bookworm/Dockerfile) runs as root, sets LANG=en_US.utf8, and has listen_addresses='*'
#   in its sample configuration. This is Postgres 15. From 18 on, PGDATA and the volume have other paths.
# - python:3.11-slim-bookworm (docker-library/python) has its Python in /usr/local, no libpq, ps or ip, and sets LANG=C.UTF-8.
# - haproxy:3.0 (docker-library/haproxy) runs as user 99 and stops on SIGUSR1, which waits for open connections. SIGINT does not.
# - Consul's image is Alpine, and those of Prometheus and Alertmanager are BusyBox (Dockerfile in hashicorp/consul, prometheus/prometheus
#   and prometheus/alertmanager).
FROM debian-tree AS servers
RUN groupmod -o -g 999 postgres && usermod -o -u 999 -g 999 postgres && useradd --system consul \
 && install -d -o postgres -g postgres -m 1777 /var/lib/postgresql /var/lib/postgresql/data \
 && install -d -o postgres -g postgres -m 3777 /run/postgresql \
 && install -d -o consul /consul/data && install -d -o nobody /prometheus /alertmanager
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/usr/lib/postgresql/15/bin
STOPSIGNAL SIGINT
USER nobody

FROM debian-tree AS python
RUN rm -r /usr/lib/postgresql && userdel postgres && python3 -m zipfile -e /wheels/pip-*.whl /usr/lib/python3/dist-packages
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels
