# Ceph with one monitor, one OSD in memory, and its S3 gateway.
ARG NODE
FROM ${NODE}

RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ceph-mon ceph-osd radosgw \
 && rm -rf /var/lib/apt/lists/*

COPY start-ceph /sbin/start-ceph
CMD ["/bin/sh", "/sbin/start-ceph"]
