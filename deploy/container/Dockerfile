# The image of Quorate; docs/reference/container.md explains its use. Build it at the top of a clone:
#
#   docker build -f deploy/container/Dockerfile -t quorate .
#
# BASE_IMAGE is Debian with Python 3.15. Your own may add your company's CA and package mirrors.
ARG BASE_IMAGE=python:3.15-slim

FROM ${BASE_IMAGE} AS system
# openssh-client is for `ssh -G` and for proxy commands that call `ssh`. tini passes signals on and reaps children.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      ca-certificates openssh-client openssl tini \
 && rm -rf /var/lib/apt/lists/*

FROM system AS libraries
RUN python3.15 -m venv /opt/quorate
ENV PATH=/opt/quorate/bin:$PATH PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1
WORKDIR /source
# The lock also has the tools for development. All its files are checked by their hashes here, and the later steps
# install from these files alone, and only what Quorate needs.
COPY requirements.lock ./
RUN pip download --quiet --require-hashes --no-deps --requirement requirements.lock --dest /wheels
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels
COPY pyproject.toml ./
RUN python -c 'import tomllib; project = tomllib.load(open("pyproject.toml", "rb"))["project"]; \
extras = project["optional-dependencies"]; \
print(*project["dependencies"], *extras["server"], *extras["azure"], sep="\n")' > libraries.txt \
 && pip install --quiet --requirement libraries.txt

# Quorate has a small layer of its own, so that a change of the source does not copy the libraries again.
FROM libraries AS program
COPY . ./
RUN pip install --quiet --no-deps --root /installed . \
 && install -m 0755 deploy/container/healthcheck.py /installed/opt/quorate/bin/quorate-healthcheck

FROM system
LABEL org.opencontainers.image.title="Quorate" \
      org.opencontainers.image.description="Disaster recovery for etcd and Kubernetes control planes" \
      org.opencontainers.image.licenses="Apache-2.0"
# A new volume takes its owner and its mode from the directory on which it is mounted.
RUN groupadd --gid 10001 quorate \
 && useradd --uid 10001 --gid 10001 --no-log-init --home-dir /var/lib/quorate --shell /bin/sh quorate \
 && install -d -o quorate -g quorate -m 0700 /var/lib/quorate /etc/quorate /var/backups/quorate
COPY --from=libraries /opt/quorate /opt/quorate
COPY --from=program /installed/opt/quorate /opt/quorate
ENV PATH=/opt/quorate/bin:$PATH LANG=C.UTF-8
# A number, because Kubernetes cannot tell from a name that the account is not root.
USER 10001:10001
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
HEALTHCHECK --interval=15s --timeout=15s --start-period=120s CMD ["quorate-healthcheck"]
ENTRYPOINT ["tini", "--", "quorate"]
CMD ["up"]
