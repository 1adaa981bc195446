# k0s brings a keepalived, and starts it itself.
ARG NODE
FROM ${NODE}

RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends keepalived \
 && rm -rf /var/lib/apt/lists/* && systemctl disable keepalived.service
