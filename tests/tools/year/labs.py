"""The labs of `make year`. Each begins with three members of etcd 3.5, except that K3s has its own etcd.

- `kubeadm` has static pods, a worker, and a virtual IP as its `controlPlaneEndpoint`.
- `systemd` has units of etcd and of the control plane. `uutils` is the same with uutils and sudo-rs.
- `kubespray` has certificates for 100 years, a second etcd for events, and one API server on another machine.
- `cfssl` has etcd alone, with one certificate for all nodes. No node has the authority's key.
"""

MEMBERS, SPARES = 3, 2
FIRST_ETCD, NEXT_ETCD = "3.5", "3.6"
# The shape and the control plane of each.
LABS = {
    "kubeadm": ("plain", "static-pods"),
    "systemd": ("plain", "systemd"),
    "uutils": ("uutils", "systemd"),
    "kubespray": ("kubespray", "external"),
    "cfssl": ("cfssl", "none"),
    "k3s": ("k3s", "distribution"),
}
INSTALLED_LABS = ("kubeadm", "k3s")  # they have a worker, and their installer runs in the lab


def count_fixed_members(control_plane: str) -> int:
    """Count the first members, which cannot leave: under kubeadm the first has the volume."""
    return 1 if control_plane == "static-pods" else 0
