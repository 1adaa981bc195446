"""The unit of etcd as distributions package it, and the file of variables that people fill in beside it."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable


@dataclass(frozen=True, slots=True)
class Package:
    """What a package lays down; `data_dir` is what people have written into the file of variables."""

    unit: str
    variables: str
    data_dir: str
    alias: str = ""

    def environment(self, flags: Iterable[tuple[str, object]]) -> str:
        """Return the file of variables: etcd reads each flag from the environment, too."""
        return "".join(f'{format_variable(name)}="{value}"\n' for name, value in flags)


def format_variable(flag: str) -> str:
    """Return the name of the variable that stands for a flag of etcd."""
    return f"ETCD_{flag.upper().replace('-', '_')}"


DEBIAN = Package(
    """[Unit]
Description=etcd - highly-available key value store
After=network.target
Wants=network-online.target

[Service]
Environment=DAEMON_ARGS=
Environment=ETCD_NAME=%H
Environment=ETCD_DATA_DIR=/var/lib/etcd/default
EnvironmentFile=-/etc/default/%p
Type=notify
User=etcd
PermissionsStartOnly=true
ExecStart=/usr/bin/etcd $DAEMON_ARGS
Restart=on-abnormal
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
Alias=etcd2.service
""",
    variables="/etc/default/etcd",
    data_dir="/var/lib/etcd/main",
    alias="etcd2.service",
)
CENTOS = Package(
    """[Unit]
Description=Etcd Server
After=network.target
After=network-online.target
Wants=network-online.target

[Service]
Type=notify
WorkingDirectory=/var/lib/etcd/
EnvironmentFile=-/etc/etcd/etcd.conf
User=etcd
ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd"
Restart=on-failure
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
""",
    variables="/etc/etcd/etcd.conf",
    data_dir="/var/lib/etcd/default.etcd",
)
PACKAGES = {"debian": DEBIAN, "centos": CENTOS}
