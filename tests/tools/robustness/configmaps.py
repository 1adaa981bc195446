"""A client of one API server that makes and overwrites ConfigMaps, and what an API server holds of them."""

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.https import Caller, NoAnswerError
from deploy.lab.ready import api_identity
from tests.tools.robustness.readings import Stored, Write

if TYPE_CHECKING:
    from deploy.lab.lab import Lab, Node

NAMESPACE = "quorate-robustness"
MAPS = f"/api/v1/namespaces/{NAMESPACE}/configmaps"
ANSWER_S = 2.0  # for one write
LIST_S = 15.0
DELETE_S = 120.0  # the API server deletes hundreds of objects one after another
OTHERS = "kube-root-ca.crt"  # that Kubernetes puts into every namespace


@dataclass(frozen=True, slots=True)
class Client:
    """With the administrator's certificate."""

    api: Caller
    run: str
    through: str

    def write(self, number: int) -> Write:
        """Every other one is of a name of its own; the rest overwrite one and the same, which comes first."""
        again = number % 2 == 1
        name = f"{self.run}-{self.through}" + ("" if number == 0 or again else f"-{number:06d}")
        body = {"metadata": {"name": name}, "data": {"value": str(number)}}
        began = time.monotonic()
        try:
            answer = self.api.call("PUT", f"{MAPS}/{name}", body) if again else self.api.call("POST", MAPS, body)
            revision = int(answer["metadata"]["resourceVersion"])
        except NoAnswerError, ValueError, KeyError, TypeError:
            revision = 0
        return Write(name, self.through, began, time.monotonic(), revision=revision, value=str(number))


def build_client(lab: Lab, node: Node, run: str) -> Client:
    return Client(Caller(node.api_url, api_identity(lab), ANSWER_S), run, node.name)


def prepare_namespace(lab: Lab) -> None:
    """Make sure that the namespace exists and is empty."""
    api = Caller(lab.nodes[0].api_url, api_identity(lab), DELETE_S)
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}}, (200, 201, 409))
    api.call("DELETE", MAPS)


def read_config_maps(lab: Lab, node: Node) -> dict[str, Stored] | str:
    """Return all ConfigMaps of this API server, or why it does not answer."""
    try:
        items = Caller(node.api_url, api_identity(lab), LIST_S).call("GET", MAPS)["items"]
    except NoAnswerError as error:
        return str(error)
    return {
        each["metadata"]["name"]: Stored(int(each["metadata"]["resourceVersion"]), each["data"]["value"])
        for each in items
        if each["metadata"]["name"] != OTHERS
    }
