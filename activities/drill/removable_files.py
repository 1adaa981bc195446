"""Find the processes and files of API servers that a drill may remove, because a bundle can restore them.

A drill hides single files, and not their directory. A kubelet would create a missing directory again, and a rename
could then not bring the old one back.
"""

from dataclasses import dataclass

from activities.cluster.queries import ask_all
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.advice import advise
from quorate.backup import bundle
from quorate.backup.catalogue import LATEST, Manifest, find_backup
from quorate.drill import targets
from quorate.errors import BadInput, Refusal
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.restore.node_plans import build_component
from quorate.runbooks import lay
from quorate.runbooks.drill import ApiServerFiles, DrillStepInput


@dataclass(frozen=True)
class RemovableFilesActivities:
    services: Services

    @define_step("drill.exposed", has_receipt=False)
    def exposed(self, step: StepContext[DrillStepInput]) -> ApiServerFiles:
        """Return the files. Refusal, before any fault, if no backup that counts has a bundle."""
        request, settings = step.task.request, step.task.request.settings
        manifest = self._newest(step)
        api = next((each for each in settings.control_plane if each.role == API_SERVER_PROGRAM), None)
        if api is None:
            raise Refusal(f"the inventory has no {API_SERVER_PROGRAM} of {request.cluster}; no fault was caused")
        etcd = settings.etcd
        wanted = (
            build_process_probe(etcd.process)
            | build_process_probe(api.process)
            | Probe(spaces=(etcd.data_dir,), running=True)
        )
        nodes = {each.name: each for each in request.nodes}
        seen = ask_all(nodes, lambda name: self.services.hosts.survey(nodes[name], wanted))
        there = {name: each for name, each in seen.items() if isinstance(each, NodeState)}
        return ApiServerFiles(
            manifest.id,
            {name: build_component(settings, api, each, quorum=True) for name, each in there.items()},
            {
                name: targets.select_api_files(
                    lay.list_bundle_files(manifest, name), bundle.collect_program_flags(each, etcd.process)
                )
                for name, each in there.items()
            },
        )

    def _newest(self, step: StepContext[DrillStepInput]) -> Manifest:
        request = step.task.request
        index = self.services.read_backup_index(
            self.services.stores.at(request.store, step.ticket), request.store, request.cluster
        )
        doubts = self.services.find_untrusted(index.manifests, request.cluster, request.settings.trust)
        holding = tuple(each for each in index.manifests if each.bundle)
        try:
            return find_backup(holding, LATEST, request.cluster, (), (*doubts, *index.quarantined))
        except BadInput as error:
            said = "no backup that counts has a bundle, so the files could not be restored; no fault was caused"
            raise Refusal(said, next=advise("backup", request.cluster)) from error
