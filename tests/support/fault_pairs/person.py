"""A person who follows `next:` on the model. A machine that is off stays off, and spare ones are ready."""

import re
from dataclasses import dataclass, field

from quorate.common.advice import Advice
from quorate.common.errors import QuorateError
from quorate.diagnosis.advisor import RUNNING_DAEMON, choose_next, list_command_words
from quorate.diagnosis.rules import collect_findings
from tests.support.fault_pairs.commands import COMMANDS, DeadEndError
from tests.support.fault_pairs.world import Machine, World

COMMANDS_MAX = 12


@dataclass
class Person:
    world: World
    lines: list[str] = field(default_factory=list)  # each `next:` that was followed
    actions: list[str] = field(default_factory=list)  # the commands that have changed the cluster, by name
    last_page: str = ""  # at which the advice has ended, and has said so

    def follow_advice(self) -> None:
        """Follow it until nothing is wrong. DeadEndError for a loop, and for a command that does not work."""
        while advice := choose_next(collect_findings(self.world.examine()), RUNNING_DAEMON):
            before = self.world.copy()
            self.lines.append(str(advice))
            if "no command of Quorate can open it" in advice.comment:
                self.last_page = advice.arguments[0]
                return
            try:
                self.act(advice)
            except QuorateError as error:
                raise DeadEndError(f"it is refused: {error}") from error
            if self.world == before and "all machines are gone for good" in advice.comment:
                self.last_page = advice.then.arguments[0]
                return
            if self.world == before or len(self.lines) > COMMANDS_MAX:
                raise DeadEndError("the advice is a loop")

    def act(self, advice: Advice) -> None:
        command, *words = list_command_words(advice) or ("ssh",)
        if command in COMMANDS:
            self.actions.append(command)
            COMMANDS[command](self.world, tuple(words[1:]))
        elif command == "ssh":
            self.act_on_node(advice.command)
        elif not self.repair(command, words) and advice.then:
            self.edit_inventory(advice.comment)
            self.act(advice.then)

    def act_on_node(self, line: str) -> None:
        machine = self.world.machines[chr(96 + int(re.search(r"@10\.0\.0\.(\d+)", line)[1]))]
        if " mount " in line:
            machine.data, machine.is_mounted = machine.unmounted_data, True
            machine.is_started = False
            self.actions.append("mount")
        elif "df -h" in line:
            machine.is_disk_full = False
            self.actions.append("free-space")
        elif "systemctl start" in line:
            machine.is_started = True
            self.actions.append("start")

    def repair(self, command: str, words: list[str]) -> bool:
        """Mend what `doctor`, `hosts` or a page shows. Tell whether there was something."""
        world, before = self.world, self.world.copy()
        world.has_store |= command == "doctor"
        for machine in world.machines.values():
            machine.has_ssh |= command == "doctor" or words in (["node-unreachable"], ["majority-unreachable"])
            machine.is_trusted |= command == "hosts"
            machine.quota_mib *= 2 if words == ["quota"] else 1
        return world != before

    def edit_inventory(self, comment: str) -> None:
        world = self.world
        if "inventory instead" in comment or "from the inventory" in comment:
            world.inventory = [name for name in world.inventory if world.machines[name].is_on]
        if not (wanted := re.search(r"(a|\d) new machines? into the inventory", comment)):
            return
        spares = [name for name in "fghijklm" if name not in world.machines]
        for name in spares[: 1 if wanted[1] == "a" else int(wanted[1])]:
            quota_mib = max(each.quota_mib for each in world.machines.values())
            world.machines[name] = Machine(is_trusted=False, quota_mib=quota_mib)
            world.inventory.append(name)
