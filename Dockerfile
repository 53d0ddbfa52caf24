# quorate's image. With a Postgres image as BASE_IMAGE, it is that of a member of a group. See docs/compose.md.
ARG PYTHON_IMAGE=python:3.15-slim-bookworm
ARG BASE_IMAGE=${PYTHON_IMAGE}

FROM ${PYTHON_IMAGE} AS build
ARG EXTRAS=net,dns,grpc,hetzner,notify
COPY . /source
RUN python3 -m venv --without-pip /opt/quorate \
 && python3 -m pip --python /opt/quorate/bin/python3 install --no-cache-dir --constraint /source/requirements.lock "/source[${EXTRAS}]" \
 && install -m 755 /source/config/container/* /opt/quorate/bin/ \
 && mkdir /opt/quorate/database /opt/quorate/member \
 && ln -s ../bin/quorate-call /opt/quorate/database/wind-down \
 && for program in postgres initdb pg_ctl pg_controldata pg_waldump pg_rewind pg_basebackup; do \
      ln -s ../bin/quorate-call "/opt/quorate/database/$program"; \
      ln -s ../bin/quorate-postgres "/opt/quorate/member/$program"; \
    done \
 && /opt/quorate/bin/quorate-bundle python

FROM ${BASE_IMAGE} AS quorate
USER root
# Must match the user ID of the database image, because only that user can see and kill the database's processes.
ARG USER_ID=999
RUN groupadd --non-unique --gid "$USER_ID" quorate \
 && useradd --non-unique --uid "$USER_ID" --gid quorate --home-dir /var/lib/quorate quorate \
 && install -d -o quorate -g quorate /var/lib/quorate /var/lib/quorate-proxy /etc/quorate/secrets
COPY --from=build /opt/quorate /opt/quorate
ENV PATH=/opt/quorate/bin:$PATH
ENV QUORATE_CONFIG_FALLBACK=/var/lib/quorate/loaded.yaml QUORATE_IN_CONTAINER=yes
USER $USER_ID:$USER_ID
EXPOSE 8480
HEALTHCHECK --interval=5s --timeout=3s --start-period=2m CMD ["quorate-container", "health"]
ENTRYPOINT ["quorate-container"]
CMD ["agent"]
