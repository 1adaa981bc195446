"""The areas of `make test AREA=…`. A test can be in several, and is in at least one."""

import re
from functools import cache

from tests.support.suite.plugin import ListedTest

# A file is in an area if a word of its path, or several in a row, begin with one of these.
AREAS = {
    "approval": "admi approv digest_fields passkey power_confirmation removed_people signature unproved_names",
    "backup": """age backup bundle catalogue continuity damage database_walk encryption importing key_counts keyring
        manifest private_key prune recovery_point retention revision_clock setbacks
        shrink sick_clusters snapshot verify""",
    "certificates": "authority certificate rotation tls",
    "change-log": """change_log changes_cli fold follower log_ moment paced_loop released_log segment
        test_changes watch_limit""",
    "commands": """cli command completion dry_run failure_words formatting help incident_wording input_limits
        line_display local_progress progress_screen results terminal timeout_messages times worker/test_tables""",
    "console": "console phone read_only_api",
    "daemon": """abandoned adoption attempt_times cron daemon down e2e/test_systemd embedded free_ports leadership
        logs namespace parallel_requests private_server process_state registry removal request_payload runbook_values
        schedule server_access server_errors soak standby state_ step_ task_ temporal timed_out timeouts watchdog
        wiring wrong_clock""",
    "deployment": "compose container_image demo deployment helm install_page installation kit",
    "diagnosis": """advi api_rights before_and_after cluster_history cluster_observer comparison corruption
        data_differs deleted_data diagnosis doctor empty_clusters exit_reason finding health inspect junit
        key_differences next_commands outage preflight probe recovery_options slow_ speed_limits starting_members
        survey overview unusable_kubernetes fault_pairs two_fault""",
    "distributions": """bootstrap containerd control_plane distribution endpoint_pods external_api installer k0s k3s
        kubeadm kubelet rke2 server_state shapes stand_in start_survey static_pod supervisor uutils virtual_ip""",
    "drill": "drill member_guard member_watch proof prove rehearsal reboot_fault sandbox scenario test_fault timing",
    "etcd": "auth etcd key_ranges last_revision leases loopback write_ahead_log",
    "inventory": """discovery draft field_suggestions init inventor kubeconfig reload secret_files user_files
        without_ssh yaml""",
    "members": """day_two dead_node defrag drain flag joining maintain member new_node remedies replacement rolling
        scal upgrade v2_check voters year""",
    "monitoring": """alerts causes dashboards fleet hanging_targets metrics monitor notification periodic polling
        watching""",
    "project": """architecture changelog deploy/ documentation lab/ layout manual module_imports runbooks
        service_layer structure""",
    "records": "audit durable_files incidents operations record regressions report",
    "released": "released replay",
    "restore": """journeys/
        blank_nodes cancel_and_hold cluster_verification containerd data_locations default_source directory_swap disk
        failures far_link file_users firewall freeze from_member gate image installed_version kept_data
        key_lists kubernetes_corrections lay left_out lost_ mounts plan point_of_no_return port_waits process_kinds
        program leased_keys patroni recovery restore robustness same_cluster shared_reads site tidy tool wiped
        link_watch power_cut staged_digest virtual_address virtual_machine write_stop""",
    "ssh": """batch converge distance far_link forwarding host machines node_output node_scripts noisy_nodes openssh
        needed_programs proxy ssh test_guard""",
    "stores": "azure cache directory_marker far_link object_lock s3 store upload",
    "undelete": """authors browse.py decoding deletions exact_way extract mistakes_on object_handover record_keys
        revert test_changes undelete""",
}
# A test of another file, such as a stage of a journey, is in an area if its name has the area's name or one of these.
NAME_WORDS = {
    "approval": "passkey",
    "backup": "protect",
    "change-log": "change_log moment destroyed",
    "members": "is_replaced",
    "undelete": "revert commands_of_changes deleted_namespace",
}


def is_in_area(test: ListedTest, area: str) -> bool:
    words = (area, *NAME_WORDS.get(area, "").split())
    return area in list_file_areas(test.file) or any(word in test.id.partition("::")[2] for word in words)


@cache
def list_file_areas(file: str) -> list[str]:
    return [area for area, words in AREAS.items() if re.search(f"[/_]({'|'.join(words.split())})", file)]
