# Debian with Python, and with this machine's way to PyPI: its certificate authorities and its index.
ARG BASE_IMAGE
FROM ${BASE_IMAGE}
ADD python.tar /opt/python/
RUN ln -s /opt/python/bin/python3.15 /usr/local/bin/
COPY pip.conf pip-authorities.crt /etc/
