"""Correct what the restored objects say about the old machines: kubeadm's ConfigMaps, and the Nodes."""

from dataclasses import dataclass
from functools import partial

from temporalio import activity

from activities.cluster.tunnels import ForwardedApis, tunnel_to_api_server
from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from activities.restore.node_activities import build_node_ticket
from activities.site.node_preparation import get_move
from quorate.converge import Receipt
from quorate.engine.step_input import ClusterStepInput
from quorate.ports import KubeObjectClients
from quorate.site.addresses import AddressRewrite

# kubeadm writes the address of the control plane into each of them: for upgrades, for joins, and for kube-proxy.
KUBEADM_CONFIG_MAPS = ("kube-system/kubeadm-config", "kube-public/cluster-info", "kube-system/kube-proxy")


@dataclass(frozen=True)
class SiteRecordActivities:
    services: Services
    apis: ForwardedApis
    objects: KubeObjectClients

    @activity.defn(name="site.record", no_thread_cancel_exception=True)
    def rewrite_config_maps(self, task: ClusterStepInput) -> Receipt:
        started, move, url = self.services.clock.time(), get_move(task.shares[0]), task.api_urls[0]
        addresses, audit = AddressRewrite(move, move.new[0]), self._open_audit(task)
        with tunnel_to_api_server(self.apis.tunnels, url, [share.node for share in task.shares]) as dial:
            api = self.objects.open_objects(task.kubeconfig, url, dial)
            for name in KUBEADM_CONFIG_MAPS:
                self.services.tick(name)
                path = f"/api/v1/namespaces/{name.replace('/', '/configmaps/')}"
                old = (api.read_object(path) or {}).get("data", {})
                if data := {key: new for key, text in old.items() if (new := addresses.rewrite_text(text)) != text}:
                    audit.record_call(("configmap", name, *data), partial(api.patch_object, path, {"data": data}))
        return Receipt(started=started, duration_s=self.services.clock.time() - started)

    @activity.defn(name="site.retire", no_thread_cancel_exception=True)
    def delete_old_nodes(self, task: ClusterStepInput) -> Receipt:
        """Delete the Nodes of the old members. Those of workers stay: some of them may have survived."""
        started, audit = self.services.clock.time(), self._open_audit(task)
        present = {each.node_name for each in get_move(task.shares[0]).new}
        with self.apis.at(task.kubeconfig, task.api_urls[0], [share.node for share in task.shares]) as api:
            for node in api.nodes():
                if node.name not in present and {node.name, *node.addresses} & set(task.former_hosts):
                    self.services.tick(node.name)
                    audit.record_call(("node", "delete", node.name), partial(api.delete_node, node.name))
        return Receipt(started=started, duration_s=self.services.clock.time() - started)

    def _open_audit(self, task: ClusterStepInput) -> AuditWriter:
        journal = self.services.journals(task.operation)
        return AuditWriter(journal, build_node_ticket(task), task.api_urls[0], self.services.clock)
