"""The sandbox as a new machine of a lost cluster: serve the data with that machine's certificates, or its token."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from activities.cluster.start_survey import decrypt_bootstrap
from activities.drill.sandbox_api_server import run_for_output
from activities.drill.sandbox_programs import ProveStep
from activities.drill.sandbox_session import SandboxSession, retry_unreachable
from quorate.distributions.bootstrap_data import parse_bootstrap_files
from quorate.distributions.server_token import BOOTSTRAP_PREFIX, parse_token_password
from quorate.drill.site_listeners import SiteListeners
from quorate.errors import Corrupt, Failed, Refusal
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.remote.command import Command
from quorate.runbooks.prove import ProveStepInput
from quorate.sandbox.etcd_server import parse_range_answer
from quorate.sandbox.wording import describe_counts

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
