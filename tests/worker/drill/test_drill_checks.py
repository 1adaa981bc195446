"""The checks of an inventory: how they run, who may define them, and when their failure counts."""

import socket
import threading
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from activities.adapters.local.check_commands import FIXED_PATH, OUTPUT_BYTES_MAX, run_check_command
from activities.adapters.local.local_secrets import LocalSecrets
from quorate.common.errors import BadInput, Refusal
from quorate.drill.authorization import build_drill_request
from quorate.drill.own_checks import OwnChecks, find_stop_reason, judge_watched_checks
from quorate.drill.scenario import parse_scenario
from quorate.engine.recovery_times import OutageGap, ProbeResult, ProbeTries
from quorate.inventory.drill_policy import OwnCheck
from quorate.inventory.parser import parse_inventory
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.drill.drill_workflow import INVENTORY_WITH_SANDBOX, LEADER_FAILOVER
from tests.support.e2e.drills import SHORT_SCENARIO
from tests.support.monitoring.webhook_server import run_webhook_server
from tests.support.waiting import wait_until
from worker.daemon.own_checks import try_check
from worker.daemon.temporal.admission import admit_scenario
from worker.inventory_file import Settings, load_settings
from worker.scenarios import find_scenario
from worker.service.doctor.run import check_inventory

SHORT = SHORT_SCENARIO.replace("KIND", "stop").replace("AT", "leader")
CHECKS = "checks: {shop: {http: 'http://127.0.0.1:1/up'}, orders: {command: [./orders.sh]}}"


def parse_drills(fields):
    text = INVENTORY_WITH_SANDBOX.replace("drills: allowed", f"drills: {{allowed: true, {CHECKS}, {fields}}}")
    return parse_inventory(text, "q.yaml")


def plan_checks(scenario, added="[]"):
    return OwnChecks(
        scenario, parse_drills(f"scenarios: {{{scenario.scenario}: {{checks: {added}}}}}").cluster("demo")
    )


def run_script(folder, script, timeout_s=20.0):
    (folder / "check").write_text(f"#!/bin/sh\n{script}\n")
    (folder / "check").chmod(0o700)
    return run_check_command(["./check", "a b", "$HOME"], folder, {"GIVEN": "1"}, timeout_s, lambda: False)


def is_running(pid):
    stat = Path(f"/proc/{pid}/stat")
    return stat.exists() and " Z " not in stat.read_text()


class TestCommands:
    def test_command_has_no_shell_and_none_of_the_daemons_environment(self, tmp_path, monkeypatch):
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
        result = run_script(tmp_path, 'echo "$PWD|$1|$2|$PATH|$GIVEN|$AWS_SECRET_ACCESS_KEY|$(ls -A "$HOME")|"')
        assert (result.failure, result.output) == ("", f"{tmp_path}|a b|$HOME|{FIXED_PATH}|1|||")

    @pytest.mark.parametrize(("end", "failure"), [("wait", "it did not end within 1 s"), ("exit 3", "exit code 3")])
    def test_command_ends_with_all_its_children(self, tmp_path, end, failure):
        script = f"sleep 60 & echo $! >pids; setsid sleep 60 & echo $! >>pids; {end}"
        assert run_script(tmp_path, script, 1.0 if end == "wait" else 20.0).failure == failure
        first, second = (tmp_path / "pids").read_text().split()
        wait_until(lambda: not (is_running(first) or is_running(second)), 10)

    def test_output_is_cut_and_stays_text(self, tmp_path):
        output = run_script(tmp_path, r"yes | head -c 5000000; printf '\033[2J\377end\n'").output
        assert output.endswith("y \\u001b[2J\ufffdend") and len(output) < OUTPUT_BYTES_MAX + 10

    def test_missing_program_cannot_run(self, tmp_path):
        result = run_check_command(["./missing"], tmp_path, {}, 5, lambda: False)
        assert result.describe() == "it cannot run: ./missing: No such file or directory"


class TestRequests:
    def send(self, url, **fields):
        wiring = SimpleNamespace(secrets=LocalSecrets({"TOKEN": "hunter2", "BROKEN": "hunter2\nx"}))
        return try_check(wiring, OwnCheck(http=url, **fields), {}, lambda: False).describe()

    def test_redirect_is_not_followed(self):
        with run_webhook_server() as server:
            server.status = 302
            assert self.send(server.url) == "status 302 in place of 200"
            assert self.send(server.url, status=302) == "passed"
        assert [path for _, path, _ in server.calls] == ["/", "/"]

    def test_answer_that_trickles_in_fails_at_the_time_limit(self):
        def trickle(listener):
            with listener.accept()[0] as connection, suppress(OSError):
                for byte in b"HTTP/1.1 200 OK\r\n\r\n":
                    connection.send(bytes([byte]))
                    time.sleep(0.05)

        with socket.create_server(("127.0.0.1", 0)) as listener:
            threading.Thread(target=trickle, args=(listener,), daemon=True).start()
            assert self.send(f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=0.3) == "no answer within 0.3 s"

    def test_header_has_the_secret_and_no_message_has_it(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url = f"http://127.0.0.1:{listener.getsockname()[1]}/up?key=hunter2"
            assert self.send(url, headers={"X-Token": "env:TOKEN"}, timeout=0.3) == "no answer within 0.3 s"
            with listener.accept()[0] as connection:
                assert b"X-Token: hunter2\r\n" in connection.recv(4096)
            messages = [self.send(url, headers={"X-Token": each}) for each in ("env:BROKEN", "env:UNSET")]
            messages.append(self.send(url, ca="env:TOKEN"))
        assert [each for each in messages if "hunter2" in each or not each.startswith("it cannot run: ")] == []
        assert self.send(url) == "Connection refused"


class TestDefinitions:
    @pytest.mark.parametrize(
        ("check", "message"),
        [
            ("a: {http: 'http://a', command: [b]}", "expected either http or command"),
            ("a: {command: ./a.sh --all}", "must be a list"),
            ("a: {http: 'https://ann:hunter2@a/'}", "without a space or a password"),
            ("a: {http: 'http://a', headers: {Authorization: hunter2}}", "env:"),
            ("quorum: {command: [a]}", "another name than that of a built-in check"),
        ],
    )
    def test_wrong_check_is_refused_without_its_secret(self, check, message):
        with pytest.raises(BadInput, match=message) as raised:
            parse_inventory(INVENTORY_WITH_SANDBOX.replace("allowed", f"{{checks: {{{check}}}}}"), "q.yaml")
        assert "hunter2" not in str(raised.value)

    def test_scenario_can_only_name_a_check(self):
        with pytest.raises(BadInput, match="command: unknown field"):
            parse_scenario(SHORT.replace("[majority-serves]", "[{check: a, command: [id]}]"), "s.yaml")
        unknown = parse_scenario(SHORT.replace("[majority-serves]", "[cart]"), "s.yaml")
        with pytest.raises(BadInput, match=r"the check cart is neither built in nor in clusters\.demo"):
            build_drill_request(parse_drills(""), "demo", unknown, "drill-1", "ada")

    def test_request_cannot_judge_the_sandbox(self):
        inventory = parse_drills("scenarios: {restore-sandbox: {checks: [shop]}}")
        with pytest.raises(BadInput, match="only a command can read the sandbox"):
            build_drill_request(inventory, "demo", find_scenario("restore-sandbox"), "drill-1", "ada")

    def test_daemon_runs_the_text_that_it_records_and_refuses_a_borrowed_name(self):
        settings = Settings(Path("q.yaml"), parse_drills(""))
        request = build_drill_request(settings.inventory, "demo", LEADER_FAILOVER, "drill-1", "ada")
        forged = LEADER_FAILOVER.model_copy(update={"stages": LEADER_FAILOVER.stages[:1]})
        assert admit_scenario(replace(request, scenario=forged), settings).scenario == LEADER_FAILOVER
        borrowed = parse_scenario(SHORT.replace("scenario: short", "scenario: quorum-loss"), "s.yaml")
        with pytest.raises(BadInput, match="the name quorum-loss is reserved"):
            admit_scenario(replace(request, scenario=borrowed), settings)

    def test_reboot_needs_a_consent_of_its_own(self):
        scenario = find_scenario("member-reboot")
        with pytest.raises(Refusal, match="does not cover"):
            build_drill_request(parse_drills(""), "demo", scenario, "drill-1", "ada")
        assert build_drill_request(parse_drills("extra_faults: [reboot]"), "demo", scenario, "drill-1", "ada")


class TestGaps:
    @pytest.mark.parametrize(
        ("name", "added", "gap_s"),
        [
            ("leader-failover", "[shop]", 10),
            ("quorum-loss", "[shop]", 900),
            ("data-loss", "[{check: shop, at_most: 2s}]", 2),
        ],
    )
    def test_added_check_may_fail_as_long_as_the_scenario_allows(self, name, added, gap_s):
        checks = plan_checks(find_scenario(name), added)
        assert checks.list_allowed_gaps(checks.scenario.stages[0]) == {"shop": gap_s}
        assert checks.list_before() == checks.list_watched() == ("shop",)

    @pytest.mark.parametrize(
        ("changes", "expected"),
        [
            ({"gaps": (OutageGap("shop", "check", 12, 21),)}, [True, True]),
            ({"gaps": (OutageGap("shop", "check", 55, 66),)}, [True, False]),
            ({"gaps": (OutageGap("shop", "check", 99),)}, [True, False]),
            ({"gaps": (OutageGap("shop", "check", 42, 51),)}, [True, True]),
            ({"gaps": (OutageGap("shop", "check", 9, 15, noticed=11),)}, [True, True]),
            ({"gaps": (OutageGap("shop", "check", 101),)}, [True, True, False]),
            ({"unwatched": ((12, 30),)}, [False, True]),
            ({"unrun": (("shop", "no such file"),)}, [True, True, False]),
            ({"tries": ()}, [False, False]),
        ],
        ids=[
            "short gap",
            "long gap",
            "no end",
            "into the next stage",
            "slow try",
            "afterwards",
            "no daemon",
            "cannot run",
            "never ran",
        ],
    )
    def test_gap_counts_for_the_stage_in_which_it_begins(self, changes, expected):
        watched = replace(ProbeResult(0, 100, (ProbeTries("shop", "check", 90, 0, 30.0),)), **changes)
        checks = judge_watched_checks(plan_checks(LEADER_FAILOVER, "[shop]"), watched, {1: (10, 50), 2: (50, 100)})
        assert [each.passed for each in checks] == expected

    @pytest.mark.parametrize(("since", "until", "stops"), [(94, None, True), (96, None, False), (10, 90, False)])
    def test_only_a_failure_that_lasts_stops_the_drill(self, since, until, stops):
        scenario = parse_scenario(SHORT.replace("writes_fail: 20s", "checks: [{check: shop, at_most: 5s}]"), "s")
        watched = ProbeResult(0, 100, gaps=(OutageGap("shop", "check", since, until),))
        assert bool(find_stop_reason(scenario, watched)) == stops


class TestInventoryScenarios:
    @pytest.fixture
    def cli(self, tmp_path, capsys):
        return InProcessCli(tmp_path, capsys)

    def write_drills(self, cli, policy, text=SHORT):
        (cli.root / "short.yaml").write_text(text)
        policy = policy.replace("FILE", f"file: {cli.root / 'short.yaml'}")
        cli.config.write_text(
            cli.config.read_text() + f"    drills: {{allowed: true, {CHECKS}, scenarios: {{{policy}}}}}\n"
        )

    def test_advised_command_of_a_due_drill_finds_its_file(self, cli: InProcessCli):
        self.write_drills(cli, "short: {within: 30d, FILE}")
        assert "quorate drill start short demo" in cli("drill", "due")[1].replace(f" --config {cli.config}", "")
        code, answer = cli.json("drill", "start", "short", "demo", "--in-production", "demo", "--dry-run")
        assert (code, answer["plan"]["stages"][0]["expect"]) == (0, ["majority-serves"])
        (cli.root / "other.yaml").write_text(SHORT.replace("hold: 4s", "hold: 1s"))
        code, _, error = cli("drill", "start", str(cli.root / "other.yaml"), "demo", "--dry-run")
        assert (code, "the name short is reserved" in error) == (2, True)

    @pytest.mark.parametrize(
        ("policy", "message"),
        [
            ("short: {FILE, schedule: {every: 7d}}", "add `in_production: true`"),
            ("short: {FILE, schedule: {every: 7d}, in_production: true}", ""),
            ("quorum-loss: {schedule: {every: 7d}, in_production: true}", "only allowed on staging"),
            ("restore-sandbox: {schedule: {every: 1d}}", "needs a sandbox"),
            ("short: {FILE, schedule: {cron: '0 3 * * *', time_zone: Mars/Base}}", "is not the name of a time zone"),
            ("gameday: {FILE, within: 30d}", "but the inventory calls it gameday"),
            (
                "short: {FILE, schedule: {every: 7d}, in_production: true, checks: [orders]}",
                "no executable ./orders.sh",
            ),
            ("leader-failovr: 90d", "there is no scenario"),
        ],
    )
    def test_validation_refuses_a_drill_that_cannot_run_but_the_inventory_still_loads(self, cli, policy, message):
        self.write_drills(cli, policy)
        code, _, error = cli("config", "validate")
        assert (code, message in " ".join(error.split()), "quorate.yaml:" in error) == (
            2 * bool(message),
            True,
            bool(message),
        )
        warnings = [each.evidence for each in check_inventory(load_settings(cli.config), {})]
        assert [message in each for each in warnings] == [True] * bool(message)

    def test_validation_of_a_scenario_finds_a_misspelled_check(self, cli):
        (cli.root / "short.yaml").write_text(SHORT.replace("[quorum,", "[quorom,"))
        code, _, error = cli("drill", "validate", str(cli.root / "short.yaml"))
        assert (code, "the check quorom is neither built in" in error) == (2, True)
