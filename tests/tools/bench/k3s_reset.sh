#!/bin/bash
# The restore of several servers as the manual of K3s describes it ("Restoring Snapshots", multiple servers).
# Servers are stopped side by side, and the others rejoin side by side. Each stage prints when it begins.
# Arguments: the addresses of the servers, the one with `cluster-init` first. Variables: SSH_KEY, KNOWN_HOSTS, WORK.
set -euo pipefail
first=$1
shift

on() {
    ssh -n -i "$SSH_KEY" -o UserKnownHostsFile="$KNOWN_HOSTS" -o BatchMode=yes \
        -o ControlMaster=auto -o ControlPath="$WORK/%h" -o ControlPersist=60 "quorate@$1" "sudo sh -ec '$2'"
}

on_each() {
    local script=$1 pids=()
    shift
    for server in "$@"; do
        on "$server" "$script" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid"; done
}

stage() { echo "$(date +%s.%N) $1"; }

stage snapshot
on_each true "$first" "$@"
on "$first" "rm -rf /var/lib/bench; mkdir -m 700 /var/lib/bench; k3s etcd-snapshot save --dir /var/lib/bench" >&2
stage stop
on_each "systemctl stop k3s" "$first" "$@"
stage reset
on "$first" 'k3s server --cluster-reset --cluster-reset-restore-path=$(ls /var/lib/bench/*)' >&2
stage start
on "$first" "systemctl start k3s"
stage rejoin
on_each "rm -rf /var/lib/rancher/k3s/server/db; systemctl start k3s" "$@"
stage done
