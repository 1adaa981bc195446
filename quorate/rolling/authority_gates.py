"""The gates of `rotate-authority`: reasons not to replace etcd's certificate authority."""

from collections.abc import Callable
from dataclasses import dataclass, field

from quorate.engine.gates import GateRule, GateTable, Override
from quorate.node.tls.leaf_files import list_kubernetes_authorities
from quorate.node.tls.leaf_renewal import AuthorityKey
from quorate.remote.command import get_reference_path
from quorate.restore.environment_gates import check_unknown_clients
from quorate.rolling.api_servers import check_api_servers_listed, list_api_processes, list_override_urls
from quorate.rolling.certificate_gates import ROTATION_GATES, RotationCheck, RotationContext
from quorate.rolling.rolling_gates import RESTART_GATES, RollingContext
from quorate.rolling.shared_files import OtherStatuses, SharedFiles

LEAF_GATES = ("no-openssl", "names", "one-file", "signer", "clock")


@dataclass(frozen=True, slots=True)
class AuthorityContext(RollingContext):
    certificates: RotationContext = field(kw_only=True)
    others: OtherStatuses = field(default_factory=dict, kw_only=True)

    @property
    def shared(self) -> SharedFiles:
        return SharedFiles(self.certificates.found, self.public_key, self.others)

    @property
    def issuers(self) -> tuple[str, ...]:
        """The authorities of all certificates, by the hashes of their public keys."""
        return tuple(sorted({leaf.issuer for _, leaf in self.certificates.leaves if leaf.issuer}))

    @property
    def public_key(self) -> str:
        return next(iter(self.issuers), "")

    @property
    def holders(self) -> tuple[AuthorityKey, ...]:
        """Every place that has the authority's key."""
        known = (self.certificates.given, *(node.signers for _, node in sorted(self.certificates.found.items())))
        return tuple(each[self.public_key] for each in known if self.public_key in each)

    def list_files(self, name: str) -> tuple[str, ...]:
        """List the files of a node that trust the authority."""
        return tuple(path for path, keys in self.certificates.found[name].trusted.items() if self.public_key in keys)


def check_one_authority(case: AuthorityContext) -> str:
    return f"{len(case.issuers)} authorities have signed the certificates" if len(case.issuers) > 1 else ""


def check_self_signed(case: AuthorityContext) -> str:
    if not case.public_key or any(case.public_key in node.roots for node in case.certificates.found.values()):
        return ""
    return "another authority has signed etcd's, so a new one has to come from there too"


def check_not_shared(case: AuthorityContext) -> str:
    shared = [
        f"{path} on {name}"
        for name in sorted(case.certificates.found)
        for path in list_kubernetes_authorities(case.settings, case.get_node(name))
        if path in case.list_files(name)
    ]
    return f"the authority also signs for clients of Kubernetes: {', '.join(shared)}" if shared else ""


def check_own_files(case: AuthorityContext) -> str:
    tls, given = case.settings.etcd.tls, case.settings.etcd.authority
    references = (*((tls.ca, tls.cert, tls.key) if tls else ()), *((given.cert, given.key) if given else ()))
    fixed = [each for each in references if not get_reference_path(each)]
    return f"Quorate cannot replace {', '.join(fixed)}: give it as a file" if fixed else ""


def check_shared_files(case: AuthorityContext) -> str:
    """Refuse if another process would be locked out, or an API server would lose its second etcd."""
    unknown = (
        f"the API server on {api.node} also uses the etcd at {url}, which Quorate does not restart"
        for api in list_api_processes(case)
        for url in list_override_urls(case, api)
        if url.startswith("https://") and not case.shared.is_restarted(url)
    )
    return "; ".join(case.shared.list_locked_out()) or "; ".join(unknown)


def on_certificates(check: RotationCheck) -> Callable[[AuthorityContext], str]:
    return lambda case: check(case.certificates)


AUTHORITY_GATES: GateTable[AuthorityContext] = (
    *RESTART_GATES,
    *(
        GateRule(rule.id, on_certificates(rule.check), rule.override)
        for rule in ROTATION_GATES
        if rule.id in LEAF_GATES
    ),
    GateRule("several-authorities", check_one_authority, Override.NEVER),
    GateRule("issued-authority", check_self_signed, Override.NEVER),
    GateRule("shared-authority", check_not_shared, Override.NEVER),
    GateRule("own-files", check_own_files, Override.NEVER),
    GateRule("api-servers", check_api_servers_listed, Override.NEVER),
    GateRule("shared-files", check_shared_files, Override.ALLOWED),
    GateRule("unknown-clients", lambda case: check_unknown_clients(case.settings, case.seen), Override.ALLOWED),
)
