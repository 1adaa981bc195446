"""Stores in the S3 server of the lab."""

from activities.adapters.stores.s3_clients import S3Stores
from activities.adapters.stores.s3_store import S3Store
from deploy.lab import s3 as lab_s3
from quorate.inventory.stores import S3

PART_BYTES = 5 << 20  # the least that S3 takes


class KnownSecrets:
    def __init__(self, access: str, secret: str) -> None:
        self.known = {"env:ACCESS": access.encode(), "env:SECRET": secret.encode()}

    def resolve(self, reference: str) -> bytes:
        return self.known[reference]


def open_s3_store(server: lab_s3.S3, prefix: str, **differently: object) -> S3Store:
    settings = S3.model_validate(
        {
            "bucket": server.bucket,
            "prefix": prefix,
            "endpoint": server.endpoint,
            "path_style": True,
            "access_key": "env:ACCESS",
            "secret_key": "env:SECRET",
            **differently,
        }
    )
    made = S3Stores(KnownSecrets(server.access_key, server.secret_key)).at(settings)
    return S3Store(made.client, settings, PART_BYTES)
