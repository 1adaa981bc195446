"""Words for people about the sandbox, and about what a proof has measured there."""

from collections.abc import Iterator, Mapping

DEFAULT_NAME = "sandbox"
OWN_KEYS = "its own"  # the value of the fact `keys` if the backup's bundle had none
NODE_KEYS = "its node's"  # the value if they are those of the member's node
KEY_SOURCES = {OWN_KEYS: "new keys", NODE_KEYS: "the keys of the member's node"}
DESCRIBED_FACTS = frozenset(
    ("revision", "hash", "content", "api_server", "readyz_s", "namespaces", "secrets", "keys", "way_out", "moment")
) | {"moment_namespaces", "moment_secrets"}


def name_sandbox(name: str) -> str:
    """Return `the sandbox`, with its name if the inventory gives it one."""
    return "the sandbox" if name == DEFAULT_NAME else f"the sandbox {name}"


def describe_proof_facts(facts: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for the facts of a proof. A proof that ended early has only some of them."""
    if "revision" in facts:
        hashed = f", hash {facts['hash']}" if "hash" in facts else ""
        yield "etcd", f"started with the data at revision {facts['revision']}{hashed}"
    if "content" in facts:
        yield "content", f"digest {facts['content']}"
    if "api_server" in facts:
        ready = f"was ready after {float(facts['readyz_s']):.1f} s" if "readyz_s" in facts else "did not become ready"
        yield "API server", f"{facts['api_server']} {ready}".strip()
    if counts := describe_counts(facts):
        yield "objects", f"the API server read {counts}{' in the backup' if 'moment' in facts else ''}"
    if "keys" in facts:
        source = KEY_SOURCES.get(facts["keys"], f"the keys of {facts['keys']} from the backup")
        yield "key files", f"the API server used {source}"
    if "moment" in facts:
        read = f", where the API server read {counts}" if (counts := describe_counts(facts, "moment_")) else ""
        yield "moment", f"etcd also started at revision {facts['moment']} of the change log{read}"
    if "way_out" in facts:  # recorded only after a connection to the outside has failed
        yield "isolated", "yes, the restored copy cannot reach the network"
    yield from sorted((name, value) for name, value in facts.items() if name not in DESCRIBED_FACTS)


def describe_counts(facts: Mapping[str, str], prefix: str = "") -> str:
    kinds = (kind for kind in ("namespaces", "secrets") if prefix + kind in facts)
    return " and ".join(count_objects(facts[prefix + kind], kind) for kind in kinds)


def count_objects(count: str, plural: str) -> str:
    return f"{count} {plural.removesuffix('s') if count == '1' else plural}"
