"""`python -m deploy.lab`: up, down, load, evict, digest, wreck, ls."""

import argparse
import json
import sys
from dataclasses import asdict

from docker.errors import DockerException

from deploy.lab import lab as labs
from deploy.lab.load import PREFIX, SEED, get_records_prefix
from deploy.lab.page_cache import evict_member_database
from deploy.lab.spec import CONTROL_PLANES, ETCD, FILE_SYSTEMS, LINKS, MEMBERS, SHAPES, VARIANTS
from deploy.lab.wreck import KINDS


def main() -> int:
    """Errors are a sentence on stderr, never a traceback."""
    asked = build_parser().parse_args()
    try:
        VERBS[asked.verb](asked)
    except labs.LabError as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1
    except DockerException as error:
        print(f"lab: the Docker engine refused: {error}; `down` and `up` start clean", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("lab: interrupted; the next `up` of this name starts clean", file=sys.stderr)
        return 130
    return 0


def build_parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(prog="python -m deploy.lab", description="Real clusters to wreck.")
    verbs = top.add_subparsers(dest="verb", required=True)
    for verb, does in VERBS.items():
        one = verbs.add_parser(verb, help=does.__doc__, description=does.__doc__)
        if verb != "ls":
            one.add_argument("lab")
        add_options(verb, one)
    return top


def add_options(verb: str, one: argparse.ArgumentParser) -> None:
    if verb == "up":
        one.add_argument("--members", type=int, default=3, choices=MEMBERS)
        one.add_argument("--etcd", default="3.6", choices=ETCD)
        one.add_argument("--next-etcd", choices=ETCD[1:], help="a second version, to upgrade to")
        one.add_argument("--shape", default="plain", choices=SHAPES)
        one.add_argument("--variant", choices=VARIANTS, default="", help="another usual installation of the shape")
        one.add_argument("--control-plane", choices=CONTROL_PLANES, help="what fits the shape when left out")
        one.add_argument("--link", choices=LINKS, default="", help="a delay and a rate between Quorate and the lab")
        one.add_argument("--disks", choices=FILE_SYSTEMS, default="", help="loop disks, for power-cut")
        one.add_argument("--sandbox", action="store_true", help="one more machine, where backups are proved")
        one.add_argument("--spares", type=int, default=0, choices=range(7), help="machines that may become members")
        one.add_argument("--data-tmpfs-mib", type=int, help="bound the data filesystem, for fill-disk")
        one.add_argument("--quota-mib", type=int, default=8192, help="the quota of etcd's database")
    if verb == "load":
        size = one.add_mutually_exclusive_group()
        size.add_argument("--records", type=parse_count, default=40_000, help="the size of the Kubernetes cluster")
        size.add_argument("--mib", type=parse_count, help="write so many MiB of large values instead")
        one.add_argument("--seed", type=int, default=SEED)
    if verb == "evict":
        one.add_argument("node", nargs="?", help="a name or a number; all members when left out")
    if verb == "wreck":
        one.add_argument("kind", choices=KINDS)
        one.add_argument("node", nargs="?", help="a name or a number; the first when left out")


def parse_count(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
    return int(text)


def up(asked: argparse.Namespace) -> None:
    """Bring a lab up."""
    control_plane = asked.control_plane or SHAPES[asked.shape][0]
    spec = labs.LabSpec(
        asked.lab,
        asked.members,
        asked.etcd,
        control_plane,
        asked.data_tmpfs_mib,
        asked.sandbox,
        asked.shape,
        asked.quota_mib,
        asked.spares,
        asked.next_etcd,
        variant=asked.variant,
        link=asked.link,
        disks=asked.disks,
    )
    labs.up(spec, say)


def down(asked: argparse.Namespace) -> None:
    """Remove a lab and everything of it."""
    labs.down(asked.lab, say)


def load(asked: argparse.Namespace) -> None:
    """Fill etcd with the records of a large Kubernetes cluster."""
    lab = labs.load_lab(asked.lab)
    if asked.mib:
        labs.load(lab, asked.mib, asked.seed)
        say(f"lab: {asked.lab} holds {asked.mib} MiB under {PREFIX}")
    else:
        labs.load_records(lab, asked.records, asked.seed)
        say(f"lab: {asked.lab} holds {asked.records} records under {get_records_prefix(lab)}")


def evict(asked: argparse.Namespace) -> None:
    """Take the databases of members out of the page cache."""
    lab = labs.load_lab(asked.lab)
    for node in (lab.node(asked.node),) if asked.node else lab.nodes:
        say(f"{node.name}: {evict_member_database(lab, node):.1%} of its database is still in the page cache")


def digest(asked: argparse.Namespace) -> None:
    """Print what etcd holds, to compare."""
    print(json.dumps(asdict(labs.digest(labs.load_lab(asked.lab)))))


def wreck(asked: argparse.Namespace) -> None:
    """Break something."""
    say(labs.wreck(labs.load_lab(asked.lab), asked.kind, asked.node))


def ls(_: argparse.Namespace) -> None:
    """List the labs and whether they are healthy."""
    for name, state in labs.list_labs():
        print(f"{name:20} {state}")


def say(line: str) -> None:
    print(line, flush=True)


VERBS = {"up": up, "down": down, "load": load, "evict": evict, "digest": digest, "wreck": wreck, "ls": ls}

if __name__ == "__main__":
    sys.exit(main())
