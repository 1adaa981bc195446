"""List a cluster's part of a store without the records of its operations, of which there may be years."""

from quorate.ports import ObjectStore, StoredObject


def list_cluster_objects(store: ObjectStore, cluster: str) -> tuple[StoredObject, ...]:
    """List the backups of a cluster and the records of its restores, sorted."""
    records = f"{cluster}/operations/"
    found = (*store.ls(f"{cluster}/", skip=records), *store.ls(f"{records}restore-"))
    return tuple(sorted(found, key=lambda each: each.key))


def list_hidden_objects(store: ObjectStore, cluster: str) -> tuple[str, ...]:
    """List the keys of backups and of records of restores that were deleted by name, sorted."""
    records = f"{cluster}/operations/"
    return tuple(
        sorted((*store.list_hidden_keys(f"{cluster}/", skip=records), *store.list_hidden_keys(f"{records}restore-")))
    )
