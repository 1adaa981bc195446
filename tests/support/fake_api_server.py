"""An in-memory API server with the leases of controllers, and the step that checks it."""

from dataclasses import dataclass, field, replace

from quorate.engine.step_input import ClusterStepInput
from quorate.ports import ApiServerClient, ControllerLease, KubeNode
from quorate.restore.runbook import RESTORE_STEPS
from tests.support.demo_plans import plan

CONTROLLERS = ("kube-controller-manager", "kube-scheduler")


VERIFY_STEP = next(step for step in RESTORE_STEPS if step.key == "verify-api")


@dataclass
class FakeApiServer:
    """Controllers take a lease that is free, and let one alone that is held."""

    leases: dict[str, ControllerLease]
    revision: int
    freed: list[str] = field(default_factory=list)
    alive: bool = True  # whether controllers run
    unread: str = ""

    def ready(self) -> None:
        pass

    def version(self) -> str:
        return "1.34.1"

    def write_lease(self, name: str, holder: str) -> None:
        self.revision += 1
        self.leases[name] = ControllerLease(holder, self.revision)

    def nodes(self, *, cached: bool = False) -> tuple[KubeNode, ...]:
        return (KubeNode("a", ("10.0.0.1",)), KubeNode("other-name", ("10.0.0.2",)), KubeNode("w1", ("10.0.9.1",)))

    def lease(self, name: str) -> ControllerLease | None:
        there = self.leases.get(name)
        if there and not there.holder and self.alive:
            self.write_lease(name, "new")
        return there

    def free(self, name: str, lease: ControllerLease) -> bool:
        if self.leases[name] != lease:
            return False
        self.freed.append(name)
        self.write_lease(name, "")
        return True

    def unreadable_secrets(self) -> str:
        return self.unread

    def at(self, kubeconfig: str, url: str, dial: str = "") -> ApiServerClient:
        return self


def verification_input() -> ClusterStepInput:
    made = plan("restore-1")
    (found,) = made.build_step_inputs(VERIFY_STEP, 11, "ann")
    assert isinstance(found, ClusterStepInput)
    controllers = tuple(
        replace(found.shares[0].control[0], role=name, unit=f"{name}.service") for name in CONTROLLERS
    )
    shares = tuple(replace(share, control=(*share.control, *controllers)) for share in found.shares)
    return replace(found, shares=shares, patience_s=1.0, api_urls=("https://10.0.0.1:6443",), kubeconfig="file:/k")
