"""What a restored control plane is asked, on an in-memory API server that keeps revisions as a real one does."""

import time
from collections import Counter
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from temporalio.testing import ActivityEnvironment

from activities.adapters.local.audit_files import FileJournals
from activities.cluster.queries import ForwardedApis
from activities.restore.control_plane_check import ControlPlaneActivities, is_stale, list_other_nodes
from quorate.common.converge import Receipt
from quorate.common.errors import Denied, DidNotConverge, Forbidden, Refusal, Unreachable
from quorate.node.controllers import LeaderElection
from quorate.node.supervision.log_errors import choose_cause_line
from quorate.ports import ControllerLease, KubeNode
from quorate.remote.command import Command, Node
from quorate.restore.durations import measure_restore
from tests.fakes.machine import FakeHosts
from tests.support.fake_api_server import CONTROLLERS, FakeApiServer, verification_input
from tests.support.services import memory_services

pytestmark = pytest.mark.slow


class NoWay:
    def tunnel(self, node: Node, host: str, port: int) -> AbstractContextManager[str]:
        raise AssertionError(f"{node.name} does not forward, and is asked for {host}:{port}")


def verified(
    api: FakeApiServer,
    root: Path,
    blame_s: float = 9.0,
    patience_s: float = 1.0,
    elections: tuple[LeaderElection, ...] = (),
) -> Receipt:
    journals = FileJournals(root, "chain", time.time).at
    given = verification_input()
    receipt = ActivityEnvironment().run(
        ControlPlaneActivities(memory_services(journals), ForwardedApis(api, NoWay()), blame_s).verify,
        replace(given, patience_s=patience_s, shares=tuple(replace(s, elections=elections) for s in given.shares)),
    )
    assert isinstance(receipt, Receipt)
    return receipt


def restored() -> int:
    return verification_input().snapshot.revision + verification_input().bump


def test_stale_controller_leases_are_freed_and_taken_again(tmp_path: Path) -> None:
    api = FakeApiServer({name: ControllerLease("old", restored() - 5) for name in CONTROLLERS}, restored())
    verified(api, tmp_path)
    assert api.freed == list(CONTROLLERS)
    assert {api.leases[name].holder for name in CONTROLLERS} == {"new"}


def test_lease_taken_after_restore_is_not_freed(tmp_path: Path) -> None:
    api = FakeApiServer({name: ControllerLease("new", restored() + 1) for name in CONTROLLERS}, restored() + 1)
    verified(api, tmp_path)
    assert api.freed == []


@pytest.mark.parametrize("there", [None, ControllerLease("old", 1)])
def test_verification_fails_when_controller_takes_no_lease(tmp_path: Path, there: ControllerLease | None) -> None:
    api = FakeApiServer({CONTROLLERS[0]: there} if there else {}, restored(), alive=False)
    with pytest.raises(DidNotConverge, match="kube-controller-manager has no lease"):
        verified(api, tmp_path)


def test_verification_skips_controllers_without_leader_election(tmp_path: Path) -> None:
    """With `--leader-elect=false`, or with a file that says so; another may take one of another name."""
    api = FakeApiServer({"mine": ControllerLease("old", restored() - 5)}, restored())
    verified(api, tmp_path, elections=(LeaderElection(CONTROLLERS[0]), LeaderElection(CONTROLLERS[1], "mine")))
    assert api.freed == ["mine"]
    unsure = tuple(LeaderElection(name, name, certain=False) for name in CONTROLLERS)
    verified(FakeApiServer({}, restored(), alive=False), tmp_path / "unsure", elections=unsure)


@pytest.mark.parametrize(
    ("lease", "old"),
    [(ControllerLease("a", 10), True), (ControllerLease("a", 11), False), (ControllerLease("", 10), False)],
)
def test_lease_from_snapshot_is_stale(lease: ControllerLease, old: bool) -> None:
    assert is_stale(lease, 10) is old


def test_silent_api_server_is_retried_until_deadline(tmp_path: Path) -> None:
    class Away(FakeApiServer):
        def ready(self) -> None:
            raise Unreachable("refused")

    with pytest.raises(DidNotConverge, match="is not ready: refused"):
        verified(Away({}, 1), tmp_path)


def test_late_api_server_does_not_delay_lease_check_of_others(tmp_path: Path) -> None:
    late = FakeApiServer({name: ControllerLease("old", restored() - 5) for name in CONTROLLERS}, restored())
    asked: list[str] = []

    @dataclass
    class Seen:
        """The first of two becomes ready only after the second has freed the leases."""

        url: str

        def ready(self) -> None:
            asked.append(self.url)
            if self.url == "first" and not late.freed:
                raise Unreachable("starting")

        def __getattr__(self, name: str) -> object:
            return getattr(late, name)

    class Two:
        def at(self, kubeconfig: str, url: str, dial: str = "") -> Seen:
            return Seen(url)

    journals = FileJournals(tmp_path, "chain", time.time).at
    both = replace(verification_input(), api_urls=("first", "second"), patience_s=5.0)
    apis = ForwardedApis(Two(), NoWay())  # type: ignore[arg-type]
    ActivityEnvironment().run(ControlPlaneActivities(memory_services(journals), apis).verify, both)
    assert asked == ["first", "second", "first"]


@pytest.mark.parametrize(
    ("unread", "message"), [("no matching key", "do not become ready: .*no matching"), ("", "not ready")]
)
def test_api_server_that_cannot_decrypt_secrets_is_refused_at_once(tmp_path: Path, unread: str, message: str) -> None:
    class Unread(FakeApiServer):
        def ready(self) -> None:
            raise Unreachable("informer-sync failed")

    with pytest.raises(Refusal if unread else DidNotConverge, match=message):
        verified(Unread({}, 1, unread=unread), tmp_path, blame_s=0.0)


def test_undecryptable_secrets_are_a_finding_with_next_step(tmp_path: Path) -> None:
    held = {name: ControllerLease("new", restored() + 1) for name in CONTROLLERS}
    for unread, told in (("no matching prefix found", True), ("", False)):
        receipt = verified(FakeApiServer(dict(held), restored() + 1, unread=unread), tmp_path / str(told))
        findings = [each for each in measure_restore({"verify-api": [receipt]}).findings if "decrypted" in each]
        assert bool(findings) == told
        assert (
            not told
            or "no matching prefix found; append the encryption keys from the time of the snapshot" in findings[0]
        )


def test_worker_nodes_are_named_for_kubelet_restart(tmp_path: Path) -> None:
    """Told apart by address, since a node may be called otherwise than its member."""
    assert [each.name for each in list_other_nodes(verification_input(), FakeApiServer({}, 1).nodes())] == ["w1"]
    times = measure_restore({"verify-api": [Receipt(facts={"workers": "w1"})]})
    assert "on each of w1: `systemctl restart kubelet`" in times.findings[0]
    assert measure_restore({"verify-api": [Receipt(facts={"workers": ""})]}).findings == ()


FORBIDDEN = 'User "kubernetes-admin" cannot get path "/readyz"'


@dataclass
class Starting(FakeApiServer):
    """Refuses each request a few times, until it has read its permissions."""

    refuses: int = 1
    asked: Counter[str] = field(default_factory=Counter)

    def permit(self, request: str) -> None:
        self.asked[request] += 1
        if self.asked[request] <= self.refuses:
            raise Forbidden(FORBIDDEN)

    def ready(self) -> None:
        self.permit("ready")

    def write_lease(self, name: str, holder: str) -> None:
        self.permit("write")
        super().write_lease(name, holder)

    def lease(self, name: str) -> ControllerLease | None:
        self.permit("read")
        return super().lease(name)

    def nodes(self, *, cached: bool = False) -> tuple[KubeNode, ...]:
        self.permit("nodes")
        return super().nodes()

    def unreadable_secrets(self) -> str:
        self.permit("secrets")
        return super().unreadable_secrets()


class TestMissingRights:
    def test_api_server_that_just_started_may_refuse_requests_at_first(self, tmp_path: Path) -> None:
        verified(
            Starting({name: ControllerLease("new", restored() + 1) for name in CONTROLLERS}, restored() + 1),
            tmp_path,
            patience_s=60.0,
        )

    def test_ready_check_of_lay_waits_until_api_server_stops_refusing(self, tmp_path: Path) -> None:
        api = Starting({}, 1, refuses=2)
        services = memory_services(FileJournals(tmp_path, "chain", time.time).at)
        ready = ControlPlaneActivities(services, ForwardedApis(api, NoWay())).ready
        ActivityEnvironment().run(ready, replace(verification_input(), patience_s=60.0))
        assert api.leases, "the server has accepted a write"
        api.refuses = 10**9
        with pytest.raises(DidNotConverge, match=r"the API server works.*super-admin\.conf"):
            ActivityEnvironment().run(ready, verification_input())

    def test_lasting_refusal_names_kubeconfig_with_full_rights(self, tmp_path: Path) -> None:
        with pytest.raises(DidNotConverge, match=r"cannot get path.*the API server works.*super-admin\.conf"):
            verified(Starting({}, 1, refuses=10**9), tmp_path)

    def test_refused_api_login_is_not_retried(self, tmp_path: Path) -> None:
        class Unknown(FakeApiServer):
            def ready(self) -> None:
                raise Denied("Unauthorized")

        began = time.monotonic()
        with pytest.raises(DidNotConverge, match="Unauthorized"):
            verified(Unknown({}, 1), tmp_path)
        assert time.monotonic() - began < verification_input().patience_s


class TestApiServerMessages:
    said = (
        'W1218 18:00:01.000000 1 logging.go:55] "transport: remote error: tls: expired certificate"\n'
        'F1218 18:00:20.000000 1 instance.go:226] "Error creating leases: context deadline exceeded"\n'
    )

    def test_message_of_unready_api_server_is_quoted(self, tmp_path: Path) -> None:
        """Its own words say why; a connection that is refused says nothing."""
        asked: list[str] = []

        class Logs(FakeHosts):
            def read(self, node: Node, command: Command) -> Iterator[bytes]:
                asked.append(f"{node.name}: {command}")
                yield TestApiServerMessages.said.encode()

        class Away(FakeApiServer):
            def ready(self) -> None:
                raise Unreachable("connection refused")

        journals = FileJournals(tmp_path, "chain", time.time).at
        services = memory_services(journals, hosts=Logs({}))
        verify = ControlPlaneActivities(services, ForwardedApis(Away({}, 1), NoWay())).verify
        url = f"https://{verification_input().shares[1].node.host}:6443"
        with pytest.raises(
            DidNotConverge, match=r"refused; the log of kube-apiserver on b says: .*expired certificate"
        ):
            ActivityEnvironment().run(verify, replace(verification_input(), api_urls=(url,)))
        assert len(asked) == 1
        assert "journalctl --no-pager -o cat -n 200 -u kube-apiserver.service" in asked[0]

    def test_cause_line_is_chosen_from_api_server_messages(self) -> None:
        first, last = self.said.splitlines()
        assert choose_cause_line(self.said) == first
        assert choose_cause_line(last) == last
        assert choose_cause_line("") == ""


class TestReadiness:
    """Where nothing was restored: it is ready and takes a write, and no lease of a controller is touched."""

    def ready(self, api: FakeApiServer, root: Path) -> None:
        journals = FileJournals(root, "chain", time.time).at
        ActivityEnvironment().run(
            ControlPlaneActivities(memory_services(journals), ForwardedApis(api, NoWay())).ready, verification_input()
        )

    def test_ready_check_writes_through_every_api_server_and_keeps_leases(self, tmp_path: Path) -> None:
        held = {name: ControllerLease("old", 1) for name in CONTROLLERS}
        api = FakeApiServer(dict(held), restored(), alive=False)
        self.ready(api, tmp_path)
        assert api.leases.pop("quorate-canary").holder == "restore-1"
        assert (api.leases, api.freed) == (held, [])

    def test_ready_check_names_api_server_that_is_not_ready(self, tmp_path: Path) -> None:
        @dataclass
        class Silent(FakeApiServer):
            def ready(self) -> None:
                raise Unreachable("connection refused")

        with pytest.raises(DidNotConverge, match=r"https://10.0.0.1:6443 is not ready.*connection refused"):
            self.ready(Silent({}, 1), tmp_path)


def test_errors_of_an_orderly_stop_are_not_quoted_as_a_cause() -> None:
    assert choose_cause_line("error: no quota\naccept tcp: use of closed network connection") == "error: no quota"
