"""Survey the new machines, the backup of the lost cluster, and the addresses of its old machines."""

import socket
from collections.abc import Mapping
from dataclasses import dataclass, replace

from activities.cluster.bundle_reader import open_bundle
from activities.cluster.node_details import add_image_problems
from activities.cluster.queries import ask_all
from activities.cluster.survey import ignore_message, is_relayed
from activities.restore.start_survey import examine_start, open_planned_database, read_database_keys
from activities.restore.survey import REACH_S, RestoreSurveyor
from quorate.backup.catalogue import LATEST, Manifest, ManifestBundle, find_backup
from quorate.cluster.state import ClusterState, build_check_result
from quorate.common.advice import Advice, advise
from quorate.common.converge import Clock
from quorate.common.errors import BadInput, Corrupt, Denied, Missing, NoAnswer, QuorateError, Refusal, Unreachable
from quorate.engine.approved_plan import BundleRef, SiteMove, SnapshotRef
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.etcd.members import build_etcd_target
from quorate.inventory.models import Cluster
from quorate.node.distributions.start_checks import STORED_PREFIXES, parse_stored_data
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.missing_files import build_checksum_command, parse_checksums
from quorate.ports import CertificateIssuer, Certificates, Cipher, ObjectStore, SecretResolver
from quorate.remote.command import Command, Node, build_node
from quorate.restore.moments import find_newer_moment
from quorate.restore.runbook import build_snapshot_ref
from quorate.restore.site import plan
from quorate.restore.site.addresses import AddressRewrite
from quorate.restore.site.bundle_contents import (
    BundleContents,
    describe_skipped_backup,
    find_older_backup,
    has_usable_bundle,
)
from quorate.restore.site.certificates import Authorities, list_authority_texts
from quorate.restore.site.credentials import list_credentials, locate_server_credentials, make_credentials
from quorate.restore.site.gates import NewNode, SiteSurvey, has_control_plane, list_old_ports
from quorate.restore.site.node_files import HOSTNAME_FILE, SiteFiles, build_site_files

# Open the bundle of a lost cluster, for the plan and for the steps alike.


@dataclass(frozen=True, slots=True)
class BundleOpener:
    """Decrypts a bundle in memory, and finds the keys that sign for the new machines."""

    cipher: Cipher
    secrets: SecretResolver
    certificates: Certificates
    issuer: CertificateIssuer
    clock: Clock

    def read_contents(
        self, store: ObjectStore, bundle: ManifestBundle | BundleRef, snapshot: SnapshotRef
    ) -> BundleContents:
        return open_bundle(store, self.cipher, bundle, snapshot)

    def collect_authorities(self, contents: BundleContents, move: SiteMove) -> Authorities:
        texts = list_authority_texts(contents, map(self.secrets.resolve, move.authority))
        return Authorities(texts, self.certificates, self.issuer, self.clock.time())

    def find_unreadable(self, references: tuple[str, ...]) -> dict[str, str]:
        """Map each reference that cannot be resolved to the reason."""
        reasons = {}
        for reference in references:
            try:
                self.secrets.resolve(reference)
            except Denied as error:
                reasons[reference] = str(error)
        return reasons


# The survey for the plan.

THIS_MACHINE = "this machine"


@dataclass(frozen=True, slots=True)
class SiteSurveyor:
    surveyor: RestoreSurveyor
    opener: BundleOpener
    clusters: Mapping[str, Cluster]  # of the inventory, which need not have the lost one any more

    def plan_restore(self, request: OperationRequest[RestoreOptions]) -> Plan:
        seen, manifest = self._survey_backup(request)
        plan.require_new_machines(request, seen, manifest)
        surveyor, seen = self.surveyor.accept_named_signer(rename_to_lost_cluster(request), seen)
        seen = replace(self, surveyor=surveyor)._add_moment_survey(request, seen)  # noqa: SLF001 - a copy of this one
        if seen.restore.moment_survey:
            manifest = seen.restore.moment_survey.backup
        damaged, lineage = seen.backups.damaged_bundles, replace(seen, etcd={}).related()
        older = find_older_backup(manifest, seen.counting, damaged, lineage)
        is_latest = rename_to_lost_cluster(request).options.snapshot == LATEST
        if older and is_latest and not has_usable_bundle(manifest, damaged):
            made = self.plan_restore(replace(request, options=replace(request.options, snapshot=older.id)))
            note = describe_skipped_backup(manifest, older, made.snapshot.revision)
            if not request.options.moment and find_newer_moment(seen, older.revision):
                note += ". With --at latest, the plan also takes the writes in the change log"
            return replace(made, losses=(*made.losses, note))
        if manifest.bundle is None:
            message = f"{manifest.id} has no bundle with the files that new machines need"
            raise Refusal(f"{message}; nothing was changed", next=advise_older_backup(request, older))
        nodes = {each.name: build_node(request.cluster, request.settings, each) for each in request.settings.members}
        # The survey has read the claims under the lost cluster's name.
        looks = self._look_at_all({name: nodes[name] for name in seen.reachable}, Probe(texts=(HOSTNAME_FILE,)))
        claimed = {name: replace(node, claim=looks[name].claim) for name, node in seen.reachable.items()}
        seen = replace(seen, nodes={**seen.nodes, **claimed})
        if refused := plan.plan_source_refusal(request, seen, manifest):
            return refused
        hostnames = {name: look.texts.get(HOSTNAME_FILE, name) for name, look in looks.items()}
        try:
            survey = self._survey_site(request, seen, manifest, nodes, hostnames)
        except (Corrupt, Missing) as error:
            message = f"the bundle of {manifest.id} is missing or damaged: {error}; nothing was changed"
            raise Corrupt(message, next=advise_older_backup(request, older)) from error
        return plan.plan_site_restore(request, self._examine_servers(request, survey))

    def _survey_backup(self, request: OperationRequest[RestoreOptions]) -> tuple[ClusterState, Manifest]:
        """Survey the new machines under the lost cluster's name, so that its backups and revisions are known."""
        old_request = rename_to_lost_cluster(request)
        old, wanted = old_request.cluster, old_request.options.snapshot
        seen = self.surveyor.survey_backup(old_request)
        if not seen.manifests and not seen.store_error:
            raise BadInput(
                f"{request.cluster} has no snapshot {request.options.snapshot}, and {request.store.url} has no "
                f"backup of a cluster {old}",
                next=advise("snapshots ls", request.cluster),
            )
        lineage = replace(seen, etcd={}).related()
        return seen, find_backup(seen.manifests, wanted, old, lineage, seen.backups.discounted, seen.store_error)

    def _add_moment_survey(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Find the requested moment in the lost cluster's log. The advice of a BadInput names the new cluster."""
        if request.options.moment is None:
            return seen
        try:
            return self.surveyor.add_moment_survey(rename_to_lost_cluster(request), request.options.moment, seen)
        except BadInput as error:
            offered = error.advice.arguments[1:] if "--revision" in error.advice.arguments else ()
            source = offered if "--snapshot" in offered else ("--snapshot", request.options.snapshot, *offered)
            source += ("--endpoint", request.options.endpoint) if request.options.endpoint else ()
            raise BadInput(str(error), next=advise("plan restore", request.cluster, *source)) from error

    def _survey_site(
        self,
        request: OperationRequest[RestoreOptions],
        seen: ClusterState,
        manifest: Manifest,
        nodes: Mapping[str, Node],
        hostnames: Mapping[str, str],
    ) -> SiteSurvey:
        """Make every file and certificate as the steps will, and compare them with what the machines have."""
        settings, store = request.settings, self.surveyor.stores.at(request.store)
        assert manifest.bundle
        bundle = self.opener.read_contents(
            store, manifest.bundle, build_snapshot_ref(manifest, settings.backup.identities)
        )
        plan.require_supported(bundle.settings)
        move = plan.build_site_move(settings, bundle, hostnames, request.options.endpoint)
        authorities = self.opener.collect_authorities(bundle, move)
        new_nodes = tuple(
            self._survey_node(
                settings, node, seen.reachable[name], bundle, move, build_site_files(bundle, move, name, authorities)
            )
            for name, node in nodes.items()
        )
        foreseen = {node.name: plan.foresee_node(settings, seen.reachable[node.name], node) for node in new_nodes}
        seen = add_image_problems(self.surveyor.hosts, request.cluster, settings, seen, foreseen)
        target, first = build_etcd_target(settings, settings.members[0]), new_nodes[0]
        kubeconfig = settings.kubernetes.kubeconfig if settings.kubernetes and has_control_plane(settings) else ""
        missing = self.opener.find_unreadable(list_credentials(target, kubeconfig))
        fetches = locate_server_credentials(missing, target, kubeconfig, settings) if settings.distribution else ()
        made = (
            dict(fetches)
            if settings.distribution
            else make_credentials(missing, target, kubeconfig, first.template, first.files, authorities)
        )
        if kubeconfig and kubeconfig not in missing:
            result = build_check_result(self.surveyor.explain_unusable_kubeconfig(kubeconfig))
            seen = replace(seen, restore=replace(seen.restore, kubeconfig=result))
        entries = (bundle.settings, *filter(None, (self.clusters.get(manifest.cluster),)))
        ports = tuple(list_old_ports(entries, (manifest, *seen.counting[-1:]), bundle, settings))
        answers = self._find_answers(ports, nodes, from_here=not is_relayed(entries[-1]))
        lost = tuple(reason for reference, reason in missing.items() if reference not in made)
        survey = SiteSurvey(settings, seen, manifest, bundle, move, new_nodes, ports, answers, tuple(made), lost)
        return replace(
            survey, is_old_site_hidden=is_relayed(entries[-1]) or entries[-1].is_forwarded, fetches=fetches
        )

    def _examine_servers(self, request: OperationRequest[RestoreOptions], survey: SiteSurvey) -> SiteSurvey:
        """Add whether the servers of a distribution would start on the data, with the files that they are to get."""
        settings, manifest, directory = survey.settings, survey.manifest, self.surveyor.fold_directory
        states = {node.name: state for node in survey.nodes if (state := plan.foresee_server(node))}
        if not states:
            return survey
        context = plan.build_site_context(request, survey.seen, manifest)
        data, unknown = None, list[str]()
        try:
            with open_planned_database(self.surveyor, context, directory) as chunks:
                data = parse_stored_data(read_database_keys(chunks, STORED_PREFIXES, directory, ignore_message))
        except QuorateError as error:
            unknown.append(
                f"the token and the version that the data needs are unknown ({error}); the step `bootstrap` "
                "checks the token before any server starts"
            )
        etcd_dirs = dict.fromkeys(states, settings.etcd.data_dir)
        findings = examine_start(settings.distribution or "", states, etcd_dirs, data)
        findings = replace(findings, unknown=(*unknown, *findings.unknown))
        seen = replace(survey.seen, restore=replace(survey.seen.restore, bootstrap=findings))
        return replace(survey, seen=seen, stored_nodes=data.nodes if data else ())

    def _survey_node(
        self, settings: Cluster, node: Node, seen: NodeState, bundle: BundleContents, move: SiteMove, files: SiteFiles
    ) -> NewNode:
        own, hosts = move.get_new_machine(node.name), self.surveyor.hosts
        template = bundle.nodes[own.template]
        look = hosts.survey(node, plan.build_site_probe(settings, template, files))
        present = [path for path in files.paths if path in look.paths and "regular" in look.paths[path].kind]
        printed = b"".join(hosts.read(node, build_checksum_command(present))) if present else b""
        state = replace(seen, paths=seen.paths | look.paths, units=seen.units | look.units)
        checksums = parse_checksums(printed.decode(errors="replace"))
        program = files.server.program_path if files.server else ""
        version = b"".join(hosts.read(node, Command((program, "--version")))) if program in look.paths else b""
        addresses = AddressRewrite(move, own)
        return NewNode(node.name, state, template, addresses, files, checksums, version.decode(errors="replace"))

    def _find_answers(self, ports: tuple[str, ...], nodes: Mapping[str, Node], *, from_here: bool) -> dict[str, str]:
        """Map each port that accepts a connection to a machine from which it does. Nothing is sent.

        Addresses behind a jump host may mean other machines here, so then only the new machines try them.
        """
        looks = self._look_at_all(nodes, Probe(dials=ports)) if ports else {}
        answers = {port: name for name, look in looks.items() for port, how in look.dials.items() if how == "open"}
        own = ask_all(ports if from_here else (), accepts_connection)
        return answers | {port: THIS_MACHINE for port, is_open in own.items() if is_open is True}

    def _look_at_all(self, nodes: Mapping[str, Node], probe: Probe) -> dict[str, NodeState]:
        looks = ask_all(nodes, lambda name: self.surveyor.hosts.survey(nodes[name], probe))
        if silent := [look.reason for look in looks.values() if isinstance(look, NoAnswer)]:
            raise Unreachable(f"{'; '.join(silent)}; nothing was changed")
        return {name: look for name, look in looks.items() if isinstance(look, NodeState)}


def rename_to_lost_cluster(request: OperationRequest[RestoreOptions]) -> OperationRequest[RestoreOptions]:
    old, wanted = request.options.get_other_cluster(request.cluster), request.options.snapshot
    return replace(request, cluster=old, options=RestoreOptions(LATEST if wanted == f"{old}/{LATEST}" else wanted))


def advise_older_backup(request: OperationRequest[RestoreOptions], older: Manifest | None) -> Advice:
    if older is None:
        return advise("page", plan.SITE_PAGE)
    endpoint = ("--endpoint", request.options.endpoint) if request.options.endpoint else ()
    comment = "this older backup has a bundle; the plan says what it loses, and what --at would save"
    return advise("plan restore", request.cluster, "--snapshot", older.id, *endpoint, comment=comment)


def accepts_connection(target: str) -> bool:
    host, _, port = target.rpartition(":")
    try:
        socket.create_connection((host, int(port)), REACH_S).close()
    except OSError:
        return False
    return True
