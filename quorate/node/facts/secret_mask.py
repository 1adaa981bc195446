"""Hide tokens and passwords in the settings of units before they leave the node, because sudo may record a probe.

The tokens in etcd's own flags are no secrets, and stay.
"""

import shlex

_VARIABLES = (
    "(K3S|RKE2|K0S)_([A-Z_]*TOKEN|DATASTORE_ENDPOINT|VPN_AUTH)|ETCDCTL_USER"
    "|[A-Z0-9_]*(PASSWORD|CLIENT_SECRET|SECRET_KEY|ACCESS_KEY|SESSION_TOKEN)"
)
_FLAGS = "(agent-)?token|[a-z0-9-]*(password|secret-key|access-key|session-token)|vpn-auth|datastore-endpoint"
_VALUE = r"""("[^"]*"|'[^']*'|[^ "'$;]*)"""
_RULES = (
    # No probe needs the arguments of K3s or RKE2. `read_server_state` reads them with consent.
    r"s/([ \/=](k3s|rke2) (server|agent)) .* ; ignore_errors=/\1 ; ignore_errors=/",
    rf"/k3s|rke2/ s/( -t[= ]+){_VALUE}/\1hidden/g",
    rf"s/((^|[ \t])--?({_FLAGS})[= ]+){_VALUE}/\1hidden/g",
    rf"s/(({_VARIABLES})=){_VALUE}/\1hidden/g",
)
MASK_SECRETS = shlex.join(("sed", "-E", ";".join(_RULES)))  # a filter, as shell text
