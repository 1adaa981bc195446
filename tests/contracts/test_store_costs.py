"""The stated costs of a store are those of a counted run, with a real daemon, etcd and S3 server."""

import os
import re
import subprocess
import time
from dataclasses import astuple, replace
from urllib.parse import parse_qs

import pytest

from activities.adapters.stores.s3_store import PART_BYTES
from activities.continuous.backup_keeper import CHECK_S, find_newest_first, survey_chain
from activities.continuous.log_upkeep import REMOVAL_KEYS, LogUpkeep
from quorate.backup import store_costs as costs
from quorate.backup.store_costs import JobCounts
from quorate.backup.store_listing import list_hidden_objects
from tests.support.backup.counted_site import CountedSite, run_counted_site
from tests.support.backup.s3_fault_proxy import S3Request
from tests.support.cli.fast_command import QUORATE
from tests.support.continuous.change_log import append_log, make_transactions
from tests.support.waiting import wait_until
from worker.daemon.monitoring.pacing import DEFAULT_PACING
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

ROUNDS = 3  # the lowest count of them has none of the daemon's polls
HOUR_S = 3600


def count_requests(requests: list[S3Request]) -> JobCounts:
    total = JobCounts()
    for each in requests:
        query, is_snapshot = parse_qs(each.query, keep_blank_values=True), "/snapshot.db" in each.path
        if "prefix" in query:
            prefix = "" if "uploads" in query else query["prefix"][0]
            has_backups = bool(re.fullmatch("quorate/demo/[0-9a-f]+/", prefix))
            counts = JobCounts(listings=1, backup_listings=has_backups, log_listings=prefix == "quorate/_log/demo/")
        elif each.verb == "GET" and "/_log/" in each.path and each.path.endswith(".json"):
            counts = JobCounts(record_passes="/begin-" in each.path)
        elif each.verb in {"GET", "HEAD"}:
            counts = JobCounts(reads=1, downloads=is_snapshot and each.verb == "GET")
        elif each.verb == "DELETE" or "delete" in query:
            counts = JobCounts(deletions=1)
        elif is_snapshot and "uploads" in query:
            parts = (other for other in requests if other.path == each.path and other.verb == "PUT")
            size_bytes = sum(int(part.headers["content-length"]) for part in parts)
            counts = JobCounts(writes=1 - costs.count_part_writes(size_bytes), uploads=1)
        else:
            counts = JobCounts(writes=1)
        total = total.add(counts)
    return total


def count(site: CountedSite, work, *arguments, **options) -> JobCounts:
    with site.record_requests() as requests:
        work(*arguments, **options)
    return count_requests(requests)


def select_lowest(rounds) -> JobCounts:
    return JobCounts(*map(min, zip(*map(astuple, rounds), strict=True)))


def count_operations(site: CountedSite) -> dict[str, JobCounts]:
    def write_key():
        stored = sum(each.is_("PUT", ".seg") for each in site.traffic.asked)
        site.etcd.put("/key", b"value")
        wait_until(lambda: sum(each.is_("PUT", ".seg") for each in site.traffic.asked) > stored, 60)

    def verify(*options):
        assert site.run("snapshots", "verify", "demo", *options)["outcome"] == "sound"

    def prune():
        assert site.run("snapshots", "prune", "demo", "--confirm", "demo")["outcome"] == "pruned"

    segments, backups, proofs, prunes = [], [], [], []
    for number in range(1 + ROUNDS):  # the first round follows the backup with which the log has begun
        write_key()
        segments.append(count(site, write_key))
        backups.append(count(site, site.run, "backup", "demo"))
        with site.record_requests() as requests:
            verify()
        segment_reads = [each for each in requests if each.path.endswith(".seg")]
        assert number == 0 or len(segment_reads) == 2, "the proof reads each segment once"
        proofs.append(count_requests([each for each in requests if each not in segment_reads]))
    with site.record_requests() as requests:
        verify("--all")
    # The newest backup is on the disk for the proofs, so only its verification asks the store for it.
    newest = max(each.path for each in requests if each.is_("PUT", "/marks/")).split("/")[-3]
    verification = count_requests([each for each in requests if newest in each.path + each.query])
    site.run("backup", "demo")
    for _ in range(ROUNDS):
        site.run("backup", "demo")  # the log protects only the first of the backups with one revision
        prunes.append(count(site, prune))
    return {
        costs.BACKUP: select_lowest(backups[1:]),
        costs.PROOF: select_lowest(proofs[1:]),
        costs.VERIFICATION: verification,
        costs.PRUNE: select_lowest(prunes),
        costs.SEGMENT: select_lowest(segments).add(JobCounts(reads=1)),
    }


def count_background_work(site: CountedSite, wiring: Wiring) -> dict[str, JobCounts]:
    """Call once what the daemon calls at intervals of up to an hour."""
    log = wiring.open_change_log("demo")
    chain = log.read_index().chains[-1]

    def tidy():
        assert not LogUpkeep().maintain_log(log, {}, keep_s=7 * 24 * HOUR_S, now=time.time()).findings

    def count_merge(segments: int) -> JobCounts:
        start = (time.time() // HOUR_S - 3) * HOUR_S
        position = log.begin_chain(cluster_id=chain.cluster_id, revision=1, now=start)
        append_log(log, position, make_transactions(1, segments, start=start), per_segment=1)
        log.read_index()
        return count(site, tidy).add(idle_tidy, -1)

    log.read_backups()
    idle_tidy, last = count(site, tidy), chain.last_revision
    hour = idle_tidy.add(count(site, survey_chain, log, chain.id, last))
    for every_s, counts in (
        (DEFAULT_PACING.catalogue_s, count(site, log.read_backups)),
        (DEFAULT_PACING.hidden_objects_s, count(site, list_hidden_objects, log.store, "demo")),
        (CHECK_S, count(site, find_newest_first, log, chain.id, first=last, last=last)),
    ):
        hour = hour.add(counts, round(HOUR_S / every_s))
    merge = count_merge(costs.MERGE_SEGMENTS)
    batch = count_merge(costs.MERGE_SEGMENTS + costs.MERGE_BATCH).add(merge, -1)
    return {costs.IDLE_HOUR: hour, costs.MERGE: merge, costs.MERGED_BATCH: batch}


@pytest.mark.server
@pytest.mark.long
def test_stated_counts_are_those_of_a_counted_run(tmp_path, monkeypatch):
    with run_counted_site(tmp_path) as site:
        for number in range(6):
            site.etcd.put(f"/large/{number}", os.urandom(1 << 20))
        site.run("up", "--detach", proxy=site.proxy)
        wait_until(lambda: any(each.is_("PUT", "manifest.json") for each in site.traffic.asked), 120)
        counted = count_operations(site)
        site.run("down")
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("http_proxy", site.proxy)
        wiring = Wiring(load_settings(tmp_path / "quorate.yaml"), "test")
        counted |= count_background_work(site, wiring)
        with site.record_requests() as requests:
            rows = len(wiring.open_change_log("demo").store.ls("demo/"))
        assert site.traffic.answered_bytes[id(requests[0])] / rows == pytest.approx(costs.ROW_BYTES, rel=0.1)
    # A new manifest is read once, by the job or the poll that sees it first.
    stated = costs.COUNTS_BY_JOB
    counted |= {
        job: replace(counted[job], reads=each.reads)
        for job, each in stated.items()
        if abs(counted[job].reads - each.reads) <= 2
    }
    assert counted == stated, "\n".join(f"{job}: {counts}" for job, counts in counted.items())


def test_stated_costs_use_the_sizes_of_the_code():
    assert (costs.PART_BYTES, costs.MERGE_BATCH) == (PART_BYTES, REMOVAL_KEYS)


def test_month_has_the_parts_of_each_upload_and_the_requests_of_each_segment():
    small, large = (costs.compute_month_costs(stored_bytes=each << 20, segments_an_hour=60) for each in (1, 11))
    assert (large.counts.writes - small.counts.writes, large.uploaded_bytes) == (720 * 4, 720 * (11 << 20))
    busy = costs.compute_month_costs(stored_bytes=1 << 20, segments_an_hour=5000)
    assert busy.counts.writes == pytest.approx(720 * 5000, rel=0.01)
    assert busy.counts.reads == pytest.approx(2 * 720 * 5000, rel=0.1)


@pytest.mark.server
def test_init_states_the_costs_of_a_bucket(tmp_path):
    with run_counted_site(tmp_path) as site:
        keys = {"AWS_ACCESS_KEY_ID": site.s3.access_key, "AWS_SECRET_ACCESS_KEY": site.s3.secret_key}
        environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true", **keys}
        url = load_settings(tmp_path / "quorate.yaml").get_cluster("demo").members[0].client_urls[0]
        store = ("--store", f"s3://{site.s3.bucket}/etcd", "--s3-endpoint", site.s3.endpoint)
        (tmp_path / "new").mkdir()
        argv = [QUORATE, "init", url, "--out", "quorate.yaml", *store]
        done = subprocess.run(
            argv, env=environment, cwd=tmp_path / "new", capture_output=True, text=True, check=False
        )
    assert all(each in done.stdout for each in costs.describe_month_costs()), done.stdout + done.stderr
