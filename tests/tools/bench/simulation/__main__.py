"""`python -m tests.tools.bench.simulation`: run a simulated fleet until Ctrl-C, for a daemon of your own."""

import argparse
import signal
import sys
from contextlib import suppress
from functools import partial

from deploy.demo.narration import StoryError
from deploy.lab.errors import LabError
from tests.tools.bench.command import Quorate
from tests.tools.bench.simulation.fleet import CLUSTERS, DATABASE_MIB, FleetSize, simulate_fleet


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.bench.simulation", description=__doc__)
    parser.add_argument("--clusters", type=int, default=CLUSTERS)
    parser.add_argument("--hanging", type=int, default=0, help="so many of the clusters never answer")
    parser.add_argument("--mib", type=int, default=DATABASE_MIB, help="the data of each cluster")
    size, say = FleetSize(**vars(parser.parse_args())), partial(print, flush=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), simulate_fleet(size, say) as fleet:
        own = fleet.clusters[0]
        say(f"export QUORATE_CONFIG={fleet.config}")
        say(
            f"{own.name} loses its quorum with: kill -STOP {' '.join(str(each.pid) for each in own.etcd.members[1:])}"
        )
        try:
            signal.pause()
        finally:
            Quorate(fleet).down()


if __name__ == "__main__":
    try:
        main()
    except (LabError, StoryError) as error:
        sys.exit(f"bench: FAILED: {error}")
