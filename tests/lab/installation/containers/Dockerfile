# Stands in for the public images of compose.yaml, with their users and their folders.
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
