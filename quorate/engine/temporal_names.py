"""Names of queues, workflows and schedules on a Temporal server, which several inventories may share."""

from dataclasses import dataclass

DEFAULT_ROOT = "quorate"  # for inventories without an `id`
# The last part of schedule ids; that of drills is `drill/SCENARIO`.
BACKUP_TASK = "backup"
MAINTAIN_TASK = "maintain"
DUE_WORKFLOWS = ("backup.due", "drill.due", "maintain.due")  # what schedules start
STEPS_QUEUE, STREAMS_QUEUE, SCHEDULED_QUEUE, PLACES_QUEUE = "steps", "streams", "scheduled", "places"


@dataclass(frozen=True, slots=True)
class ServerNames:
    """The names of one inventory, by its `id`."""

    inventory: str = ""

    @classmethod
    def of(cls, workflow_id: str) -> ServerNames:
        """Return the names under which a workflow was started."""
        first, _, inventory = workflow_id.partition("/")[0].partition(".")
        return cls(inventory if first == DEFAULT_ROOT else "")

    @property
    def root(self) -> str:
        return f"{DEFAULT_ROOT}.{self.inventory}" if self.inventory else DEFAULT_ROOT

    @property
    def prefix(self) -> str:
        """The prefix of the ids of all operations and schedules."""
        return f"{self.root}/"

    @property
    def steps_queue(self) -> str:
        """The queue of operations that change nodes, drills included."""
        return f"{self.root}-{STEPS_QUEUE}"

    @property
    def streams_queue(self) -> str:
        """The queue of bulk transfers and of backups that people start."""
        return f"{self.root}-{STREAMS_QUEUE}"

    @property
    def scheduled_queue(self) -> str:
        """The queue of scheduled backups and of the steps after them."""
        return f"{self.root}-{SCHEDULED_QUEUE}"

    @property
    def places_queue(self) -> str:
        """The queue that grants places to waiting scheduled backups."""
        return f"{self.root}-{PLACES_QUEUE}"

    def workflow(self, cluster: str, slot: str) -> str:
        """Return the fixed workflow id of a cluster's slot, which allows one operation at a time."""
        return f"{self.prefix}{cluster}/{slot}"

    def get_plan_query_id(self, operation: str) -> str:
        """Return the workflow id of a query for a plan. It lacks `prefix`, so no version lists it as an operation."""
        return f"plan-query/{self.root}/{operation}"

    def schedule(self, cluster: str, task: str = BACKUP_TASK) -> str:
        """Return the id of the schedule of a cluster's backups, of its maintenance or of one drill."""
        return f"{self.prefix}{cluster}/{task}"

    def owns_schedule(self, id_: str) -> bool:
        """Tell whether a schedule id belongs to this inventory."""
        known = parse_schedule_task(id_) in {BACKUP_TASK, MAINTAIN_TASK}
        return id_.startswith(self.prefix) and (known or bool(parse_schedule_scenario(id_)))


def parse_schedule_cluster(id_: str) -> str:
    """Return the cluster of a schedule."""
    return id_.partition("/")[2].partition("/")[0]


def parse_schedule_task(id_: str) -> str:
    """Return what a schedule starts: `backup`, `maintain` or `drill/SCENARIO`."""
    return id_.partition("/")[2].partition("/")[2]


def parse_schedule_scenario(id_: str) -> str:
    """Return the scenario of a drill's schedule; "" for any other."""
    return id_.partition("/")[2].partition("/drill/")[2]


def format_drill_task(scenario: str) -> str:
    return f"drill/{scenario}"


def get_run_workflow_id(id_: str) -> str:
    """Return the workflow id of a schedule's runs. It is fixed, so that one runs at a time."""
    kind, slash, scenario = parse_schedule_task(id_).partition("/")
    return ServerNames.of(id_).workflow(parse_schedule_cluster(id_), f"{kind}.due{slash}{scenario}")


def get_run_workflow_type(id_: str) -> str:
    """Return the type of the workflow that a schedule starts."""
    return f"{parse_schedule_task(id_).partition('/')[0]}.due"
