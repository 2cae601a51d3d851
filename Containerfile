# Runs one member as an unprivileged user: see "In a container" in docs/guides/install.md.
#
# BASE must be a Debian image with Python 3.11 or later.
ARG BASE=docker.io/library/python:3.13-slim

FROM ${BASE} AS build
RUN apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev
COPY . /source
RUN python3 -m venv /opt/kvstore && /opt/kvstore/bin/pip install --no-cache-dir /source

FROM ${BASE}
RUN useradd --uid 10001 --user-group --home-dir /var/lib/kvstore --create-home kvstore
COPY --from=build /opt/kvstore /opt/kvstore
# Flags override these variables. Probes use a listener that requires no client certificate.
ENV PATH=/opt/kvstore/bin:${PATH} \
    ETCD_DATA_DIR=/var/lib/kvstore/data \
    ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 \
    ETCD_ADVERTISE_CLIENT_URLS=http://localhost:2379 \
    ETCD_LISTEN_METRICS_URLS=http://127.0.0.1:2381
USER 10001:10001
WORKDIR /var/lib/kvstore
VOLUME /var/lib/kvstore
EXPOSE 2379 2380
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["python3", "-c", "\
from http.client import HTTPConnection; \
probe = HTTPConnection('127.0.0.1', 2381, timeout=4); \
probe.request('GET', '/readyz'); \
raise SystemExit(probe.getresponse().status != 200)"]
ENTRYPOINT ["kvstored"]
