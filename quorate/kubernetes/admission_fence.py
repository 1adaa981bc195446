"""The admission fence: a policy by which the API servers refuse writes to the objects of an undelete.

Neither the policy nor its binding acts without the other. The record of the binding has a lease of etcd, so a fence
that nobody renews ends by itself. The policy cannot have the lease, because a controller writes its status.
"""

import json
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from quorate.kubernetes.kinds import KubeObject, get_annotations

FENCE_NAME, PROBE_NAME = "quorate-fence", "quorate-fence-probe"
ADMISSION_GROUP = "admissionregistration.k8s.io"
ADMISSION_VERSION = f"{ADMISSION_GROUP}/v1"
POLICIES, BINDINGS = "validatingadmissionpolicies", "validatingadmissionpolicybindings"
POLICY_PATH, BINDING_PATH = (f"/apis/{ADMISSION_VERSION}/{each}/{FENCE_NAME}" for each in (POLICIES, BINDINGS))
POLICY_KEY, BINDING_KEY = (f"/registry/{each}/{FENCE_NAME}".encode() for each in (POLICIES, BINDINGS))
OPERATION_ANNOTATION = "quorate/operation"
PROBE: KubeObject = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": PROBE_NAME}}
ENTRIES_MAX = 300  # an expression may have 100,000 characters, and a name 253


@dataclass(frozen=True, slots=True)
class FenceScope:
    """The objects that a fence covers."""

    namespaces: Collection[str] = ()  # with everything in them
    names: Collection[tuple[str, str, str]] = ()  # the plural, the namespace and the name of further objects
    owners: Collection[
        tuple[str, str, str]
    ] = ()  # the kind, the namespace and the uid of those whose dependents are covered too


def build_binding(operation: str) -> KubeObject:
    spec = {"policyName": FENCE_NAME, "validationActions": ["Deny"]}
    return build_fence_object("ValidatingAdmissionPolicyBinding", operation, spec)


def build_policy(operation: str, scope: FenceScope, *, user: str, binding_uid: str) -> KubeObject:
    """Build the policy. Its binding owns it, so the garbage collector removes it when the lease has ended."""
    rule = {
        "apiGroups": ["*"],
        "apiVersions": ["*"],
        "resources": ["*/*"],
        "operations": ["CREATE", "UPDATE", "DELETE"],
    }
    refusal = {
        "expression": "!(variables.isCovered && (variables.isProbe || !variables.isExempt))",
        "message": f"{operation} is writing this object back; try again, or run: quorate page admission-fence",
        "reason": "Forbidden",
    }
    spec = {
        "failurePolicy": "Ignore",
        "matchConstraints": {"resourceRules": [rule]},
        "variables": [{"name": name, "expression": text} for name, text in list_variables(scope, user).items()],
        "validations": [refusal],
    }
    policy = build_fence_object("ValidatingAdmissionPolicy", operation, spec)
    owner = {"apiVersion": ADMISSION_VERSION, "kind": "ValidatingAdmissionPolicyBinding", "name": FENCE_NAME}
    policy["metadata"]["ownerReferences"] = [owner | {"uid": binding_uid}]
    return policy


def list_variables(scope: FenceScope, user: str) -> dict[str, str]:
    """Write the expressions. With very many objects, the fence covers their kinds in their namespaces."""
    names = {"/".join((*each[:2], each[2] if len(scope.names) <= ENTRIES_MAX else "")) for each in scope.names}
    owners = {uid if len(scope.owners) <= ENTRIES_MAX else f"{kind}/{place}" for kind, place, uid in scope.owners}
    return {
        "target": "object != null ? object.metadata : oldObject.metadata",
        "scope": "has(variables.target.namespace) ? variables.target.namespace : ''",
        "place": "request.resource.resource + '/' + variables.scope",
        "path": "variables.place + '/' + (has(variables.target.name) ? variables.target.name : '')",
        "isProbe": f"variables.path == 'leases/kube-system/{PROBE_NAME}'",
        "names": format_list(names),
        "owners": format_list(owners),
        "isCovered": (
            f"variables.scope in {format_list(scope.namespaces)}"
            " || variables.path in variables.names || variables.place + '/' in variables.names"
            " || (has(variables.target.ownerReferences) && variables.target.ownerReferences.exists("
            "each, each.uid in variables.owners || each.kind + '/' + variables.scope in variables.owners"
            " || each.kind + '/' in variables.owners)) || variables.isProbe"
        ),
        # Another client may have the same credential, so Quorate is also known by its field manager. A deletion has
        # none, and an undo deletes only these two kinds.
        "isExempt": (
            "request.resource.resource in ['events', 'leases'] || request.userInfo.username == 'system:apiserver'"
            " || request.userInfo.username.startsWith('system:node:')"
            f" || (request.userInfo.username == {json.dumps(user, ensure_ascii=False)}"
            " && ((request.operation == 'DELETE' && request.resource.resource in ['pods', 'services'])"
            " || (has(request.options.fieldManager) && request.options.fieldManager.startsWith('quorate'))))"
        ),
    }


def format_list(texts: Iterable[str]) -> str:
    """Format a list for CEL, which reads the strings of JSON. Its first item gives an empty list a type."""
    return json.dumps(["/", *sorted(texts)], ensure_ascii=False)


def build_fence_object(kind: str, operation: str, spec: KubeObject) -> KubeObject:
    metadata = {"name": FENCE_NAME, "annotations": {OPERATION_ANNOTATION: operation}}
    return {"apiVersion": ADMISSION_VERSION, "kind": kind, "metadata": metadata, "spec": spec}


def get_fence_operation(each: KubeObject | None) -> str:
    """Return the operation of a policy or a binding; "" if there is none."""
    return str(get_annotations(each).get(OPERATION_ANNOTATION, "")) if each else ""
