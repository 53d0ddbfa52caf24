# Substitutes for the public images of compose.yaml, with their users and their directories. All are one Debian 12 tree.
# - postgres:17-bookworm (docker-library/postgres) has no Python, ps or certificates, and listen_addresses = '*' in its sample
#   configuration. This one is Postgres 15, with the locale C.UTF-8 in place of en_US.utf8.
# - python:3.15-slim-bookworm (docker-library/python) has its Python in /usr/local, no libpq, ps or ip, and sets LANG=C.UTF-8.
#   This one has conda-forge's build in /opt/python, which brings its own OpenSSL and other libraries.
# - haproxy:3.0 (docker-library/haproxy) runs as user 99 and stops on SIGUSR1, which waits for open connections. SIGINT does not.
# - Consul's image is Alpine, and those of Prometheus and Alertmanager are BusyBox (Dockerfile in hashicorp/consul, prometheus/prometheus
#   and prometheus/alertmanager).
FROM debian-tree AS servers
RUN groupadd -o -g 1000 consul && useradd -o -u 100 -g consul consul \
 && install -d -o consul /consul/data && install -d -o nobody /prometheus /alertmanager
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/usr/lib/postgresql/15/bin
STOPSIGNAL SIGINT
USER nobody

FROM debian-tree AS python
RUN rm -r /usr/lib/postgresql && userdel postgres && install -D -m 644 /opt/python/ssl/cacert.pem /etc/ssl/certs/ca-certificates.crt
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels

FROM debian-tree AS postgres-base
RUN rm -rf /opt/python /usr/lib/*/libsqlite3* /usr/lib/*/libexpat* /usr/bin/ps /usr/local/bin/* /etc/ssl/certs/ca-* \
 && groupmod -o -g 999 postgres && usermod -o -u 999 -g 999 postgres \
 && install -d -o postgres -g postgres -m 1777 /var/lib/postgresql && install -d -o postgres -g postgres -m 3777 /run/postgresql \
 && echo "listen_addresses = '*'" >> /usr/share/postgresql/15/postgresql.conf.sample && mkdir /docker-entrypoint-initdb.d \
 && printf '#!/bin/sh\nuser=$1; shift\nHOME=/var/lib/postgresql exec setpriv --reuid $user --regid $user --init-groups "$@"\n' > /usr/local/bin/gosu
COPY docker-entrypoint.sh /usr/local/bin/
RUN chmod 755 /usr/local/bin/*
ENV LANG=C.UTF-8
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["postgres"]
STOPSIGNAL SIGINT

FROM postgres-base AS postgres
ENV PG_MAJOR=15 PGDATA=/var/lib/postgresql/data PATH=/usr/local/bin:/usr/sbin:/usr/bin:/usr/lib/postgresql/15/bin
RUN install -d -o postgres -g postgres -m 1777 $PGDATA
VOLUME /var/lib/postgresql/data
