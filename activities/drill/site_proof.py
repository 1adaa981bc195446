"""The drill `site-loss`: make the files of new machines from the kit and the store, and serve the data with them.

The drill is one activity with one attempt. The keys in a bundle must not pass through Temporal, and the workflow of
a proof would use the daemon's inventory and write a mark. So this activity runs the sandbox's steps itself.
"""

import tempfile
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from activities.drill.own_checks import OwnCheckActivities
from activities.drill.sandbox_api_server import ApiServerActivities, run_for_output
from activities.drill.sandbox_programs import ProveStep
from activities.drill.sandbox_restore import SandboxActivities
from activities.drill.sandbox_session import SandboxSession, retry_unreachable
from activities.engine.deadlines import ignore_progress
from activities.engine.services import Services, read_uncached_index
from activities.engine.step_context import StepContext, define_step
from activities.restore.site.survey import BundleOpener
from activities.restore.start_survey import decrypt_bootstrap
from quorate.backup.catalogue import Manifest
from quorate.backup.recovery_kit import KIT_FILES_FOLDER, KIT_INVENTORY_FILE, Kit
from quorate.backup.signers import TrustedSigners, read_signer
from quorate.common.errors import Corrupt, Denied, Failed, QuorateError, Refusal
from quorate.common.input_files import decode_file_text
from quorate.drill import site_proof
from quorate.drill.prove import ProveRequest, ProveResult, ProveStepInput
from quorate.drill.runbook import DrillRequest, DrillStepInput, SiteProofResult
from quorate.drill.sandbox.etcd_server import describe_counts, parse_range_answer
from quorate.drill.site_proof import KitCluster, SiteListeners
from quorate.engine.recovery_times import Check
from quorate.etcd.members import build_etcd_target
from quorate.inventory.parser import parse_inventory
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.node.distributions.server_state import BOOTSTRAP_PREFIX, parse_token_password
from quorate.node.distributions.start_checks import parse_bootstrap_files
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.remote.command import Command, Ticket
from quorate.restore.runbook import build_snapshot_ref
from quorate.restore.site.addresses import AddressRewrite
from quorate.restore.site.bundle_contents import BundleContents
from quorate.restore.site.certificates import find_certificates
from quorate.restore.site.credentials import make_credentials
from quorate.restore.site.node_files import SiteFiles, build_site_files
from quorate.restore.site.plan import build_site_move, require_supported

# Verifies a kit. Returns its list, and by name its inventory and the files that the inventory names.
ReadKit = Callable[[Path], tuple[Kit, Mapping[str, bytes]]]
NO_TRUST_FINDING = "the kit's inventory has no `trust`, so no backup counts on a new machine: export a new kit"


@dataclass(frozen=True)
class SiteProofActivities:
    services: Services
    opener: BundleOpener
    read_kit: ReadKit
    own_checks: OwnCheckActivities | None = None

    @define_step("drill.prove_site", has_receipt=False)
    def prove_site(self, step: StepContext[DrillStepInput]) -> SiteProofResult:
        """Do all in one activity, because the keys in the bundle must not pass through Temporal."""
        proof, problem = SiteProof(self.services, self.opener, step.task.request, step.ticket), ""
        if step.task.wanted and self.own_checks:
            proof.run_checks = partial(self.own_checks.check_backup, names=step.task.wanted, ticket=step.ticket)
        with tempfile.TemporaryDirectory(prefix="quorate-kit-") as folder:
            try:
                proof.prove_kit(proof.open_kit(self.read_kit, Path(folder)))
            except Denied as error:
                problem = f"{error}; next: {error.advice}" if error.advice else str(error)
            except QuorateError as error:
                problem = str(error)
        site_checks = tuple(site_proof.list_site_checks(proof.observed, problem))
        return SiteProofResult(site_checks, proof.proved, tuple(proof.findings))


@dataclass
class SiteProof:
    """One run. `observed` gets an entry for each check of `SITE_CHECKS` that has passed."""

    services: Services
    opener: BundleOpener
    request: DrillRequest
    ticket: Ticket
    observed: dict[str, str] = field(default_factory=dict)
    findings: list[str] = field(default_factory=list)
    proved: ProveResult | None = None
    run_checks: Callable[..., tuple[Check, ...]] = lambda _backup, **_: ()  # those of the inventory

    def open_kit(self, read_kit: ReadKit, folder: Path) -> KitCluster:
        """Read the cluster from the kit. The authority of its store is written into `folder`."""
        drills = self.request.settings.drills
        assert drills, "the drill was refused without a kit"
        assert drills.kit
        listing, files = read_kit(Path(drills.kit))
        name = f"{KIT_INVENTORY_FILE} in {drills.kit}"
        inventory = parse_inventory(decode_file_text(files[KIT_INVENTORY_FILE], name), name)
        kit = site_proof.select_kit_cluster(inventory, self.request.cluster)
        if path := kit.store.ca:
            if f"{KIT_FILES_FOLDER}{path}" not in files:
                raise Refusal(f"the kit does not have {path}, the authority of the store")
            (folder / "store-ca").write_bytes(files[f"{KIT_FILES_FOLDER}{path}"])
            kit = replace(kit, store=kit.store.change_service({"ca": str(folder / "store-ca")}))
        secrets = f"; you must also keep {', '.join(kit.secrets)}" if kit.secrets else ""
        self.observed["kit"] = f"{drills.kit} of {listing.made_at:%Y-%m-%d}{secrets}"
        return kit

    def prove_kit(self, kit: KitCluster) -> None:
        """Trust only what the kit trusts. The daemon's own key and its cache of the store are in its state."""
        self.services = replace(self.services, read_backup_index=read_uncached_index)
        manifest = self.choose_backup(kit)
        own = read_signer(manifest.signature)  # a kit without `trust` has a finding
        signers = TrustedSigners(self.services.signatures, kit.settings.trust, own)
        self.services = replace(self.services, find_signers=lambda _: signers)
        bundle = self.open_bundle(kit, manifest)
        request = site_proof.build_site_request(self.request, kit, manifest)
        self.serve_backup(request, *self.make_files(kit, manifest, bundle, request))

    def choose_backup(self, kit: KitCluster) -> Manifest:
        cluster, services = self.request.cluster, self.services
        index = services.read_backup_index(services.stores.at(kit.store, self.ticket), kit.store, cluster)
        manifest = site_proof.choose_site_backup(index, cluster, kit, services.signatures)
        self.findings += [] if kit.settings.trust else [NO_TRUST_FINDING]
        unchecked = "" if kit.settings.trust else "; its signature was not checked"
        self.observed["signer"] = f"{manifest.id} in {kit.store.url}{unchecked}"
        return manifest

    def open_bundle(self, kit: KitCluster, manifest: Manifest) -> BundleContents:
        if manifest.bundle is None:
            raise Refusal(f"{manifest.id} has no bundle with the files that new machines need")
        snapshot = build_snapshot_ref(manifest, kit.settings.backup.identities)
        bundle = self.opener.read_contents(self.services.stores.at(kit.store, self.ticket), manifest.bundle, snapshot)
        self.observed["bundle"] = f"it has the files of {', '.join(bundle.nodes)}"
        return bundle

    def make_files(
        self, kit: KitCluster, manifest: Manifest, bundle: BundleContents, request: ProveRequest
    ) -> tuple[SiteListeners, SiteFiles]:
        """Make the files of all machines as a restore does. Return those of the first one, which is started."""
        require_supported(bundle.settings)
        settings = site_proof.build_new_settings(bundle, kit)
        move = build_site_move(settings, bundle, {each.name: each.name for each in settings.members})
        authorities = self.opener.collect_authorities(bundle, move)
        all_files = [build_site_files(bundle, move, each.name, authorities) for each in move.new]
        site_proof.require_site_keys(settings, manifest, all_files)
        first, laid, tls_files = move.new[0], all_files[0], dict[str, bytes]()
        if not settings.distribution:  # a distribution issues its certificates itself
            template, rewrite_flags = bundle.nodes[first.template], AddressRewrite(move, first).rewrite_flags
            site_proof.require_known_certificate(first, template.flags.get(ETCD_PROGRAM, {}))
            tls_files = site_proof.select_tls_files(
                laid,
                etcd_flags=rewrite_flags(template.flags.get(ETCD_PROGRAM, {})),
                api_flags=rewrite_flags(template.flags.get(API_SERVER_PROGRAM, {})),
            )
            target = build_etcd_target(settings, settings.members[0])
            made = make_credentials(site_proof.OWN_CREDENTIALS, target, "", template, laid, authorities)
            if target.cert in made:
                tls_files[site_proof.OWN_CERTIFICATE_FILE] = made[target.cert]
                tls_files[site_proof.OWN_KEY_FILE] = made[target.key]
            certificates = dict.fromkeys(each for text in authorities.texts for each in find_certificates(text))
            trusted = (each for each in certificates if (read := authorities.reader.read(each)) and read.authority)
            tls_files[site_proof.AUTHORITIES_FILE] = "\n".join(trusted).encode()
        self.observed["files"] = ", ".join(
            f"{len(files.paths)} files for {each.host}" for each, files in zip(move.new, all_files, strict=True)
        )
        return SiteListeners(request.trial, first, tls_files), laid

    def serve_backup(self, request: ProveRequest, listeners: SiteListeners, laid: SiteFiles) -> None:
        services, token = self.services, laid.files.get(request.token_file)
        session = SiteSession(
            services,
            SandboxActivities(services, etcd_flags=tuple(listeners.list_etcd_flags())),
            ApiServerActivities(services, listeners.build_api_flags()),
            ignore_progress,
            listeners=listeners,
            token=(token and token.data) or b"",
            observed=self.observed,
        )
        checks: tuple[Check, ...] = ()
        try:
            with session.served(request) as backup:
                checks = self.run_checks(backup, has_api_server=bool(request.api_server))
        finally:
            if "data" in self.observed:
                self.proved = ProveResult(
                    request.operation, "proved", request.snapshot, facts=session.facts, checks=checks
                )
        self.findings += filter(None, (session.left,))


# The sandbox as a new machine of a lost cluster: serve the data with that machine's certificates, or its token.

AUTHORITY_KEYS = tuple(path for name, path in BOOTSTRAP_FILES.items() if name.endswith("CAKey"))


@dataclass(kw_only=True)
class SiteSession(SandboxSession):
    """A session that adds to `observed` each check that has passed, and raises an error for one that fails."""

    listeners: SiteListeners
    token: bytes = field(repr=False)  # that a new server of a distribution would get
    observed: dict[str, str]
    facts: dict[str, str] = field(default_factory=dict)
    is_reached: bool = False

    def _claim(self, task: ProveStepInput) -> None:
        """Look first: a machine that was never reached has nothing to remove."""
        node, probe = task.request.node, task.request.trial.claim.look()
        retry_unreachable(self.services.clock, lambda: self.services.hosts.survey(node, probe))
        self.is_reached = True
        super()._claim(task)

    def _start(self, task: ProveStepInput) -> None:
        task = replace(task, restored=self._run_step("restore", self.sandbox.restore, task))
        self._run_commands("lay", task, self.listeners.build_lay_commands())
        self._start_etcd(task)
        prove_authorities = self._open_bootstrap_data if task.request.token_file else self._connect_to_etcd
        self.observed["authorities"] = prove_authorities(task)
        if task.request.api_server:
            self._start_api_server(task)

    def _start_etcd(self, task: ProveStepInput) -> None:
        for step, work in (("read", self.sandbox.read), ("start", self.sandbox.start)):
            comparison = self._run_step(step, work, task)
            if comparison.differs:
                raise Corrupt(f"{task.chosen.snapshot}: {comparison.differs}")
            self.facts |= comparison.facts
        self.observed["data"] = f"revision {self.facts['revision']}"

    def _connect_to_etcd(self, task: ProveStepInput) -> str:
        handshakes = self.listeners.build_etcd_handshakes()
        self._run_commands("connect", task, (self.listeners.build_address_command(), *handshakes.values()))
        ports = " and ".join(f"its {name} port" for name in handshakes)
        return f"etcd answers with the new certificates on {ports}" if ports else "etcd has no certificates"

    def _open_bootstrap_data(self, task: ProveStepInput) -> str:
        request, ticket = task.request, self._begin_step("bootstrap", task).ticket
        answer = self.services.hosts.read_output(
            request.node, request.trial.build_range_query(BOOTSTRAP_PREFIX), ticket
        )
        require_authority_keys(parse_range_answer(answer), self.token)
        return f"the token opens the keys of {len(AUTHORITY_KEYS)} authorities in the data"

    def _start_api_server(self, task: ProveStepInput) -> None:
        for step, work in (("serve", self.serving.serve), ("ask", self.serving.ask)):
            result = self._run_step(step, work, replace(task, facts=self.facts))
            self.facts |= result.facts
            if result.wrong:
                raise Failed("; ".join((result.wrong, *result.notes)))
        handshake = self.listeners.build_api_handshake()
        self._run_commands("connect-api", task, filter(None, (handshake,)))
        with_tls = f", and answers with TLS as {self.listeners.machine.host}" if handshake else ""
        self.observed["api"] = f"it has read {describe_counts(self.facts)}{with_tls}"

    def _run_commands(self, name: str, task: ProveStepInput, commands: Iterable[Command]) -> None:
        step = self._begin_step(name, task)
        host = self.services.hosts.at(task.request.node, task.request.trial.look(), step.ticket)
        host.look()
        for command in commands:
            run_for_output(host, command, step.tick)

    def _begin_step(self, name: str, task: ProveStepInput) -> ProveStep:
        """Name the steps apart from those of a drill, or its report would show `lay` and `watch` as a fault."""
        return super()._begin_step(f"sandbox-{name}", task)

    def _remove(self, task: ProveStepInput) -> None:
        if self.is_reached:
            super()._remove(task)


def require_authority_keys(bootstrap_values: Mapping[bytes, bytes], token: bytes) -> None:
    """Raise Refusal unless the token opens the key of each authority in the data of a distribution."""
    decrypted = decrypt_bootstrap(bootstrap_values, parse_token_password(token.decode(errors="replace").strip()))
    files = parse_bootstrap_files(decrypted) if decrypted else None
    if files is None:
        raise Refusal("the token in the bundle does not open the authorities in the data")
    if missing := [path for path in AUTHORITY_KEYS if not files.get(path)]:
        raise Refusal(f"the bootstrap data has no {', '.join(missing)}")
