#!/usr/bin/env bash
# Backup and restore the way operators do it by hand, without mistakes and without dawdling.
#   usual.sh backup    snapshot of one member, packed, encrypted, into S3
#   usual.sh far_backup   the same over a link: the node packs, so that only compressed data crosses it
#   usual.sh restore   fetch, decrypt, unpack on all nodes, stop, move aside, restore, start, wait for health
#   usual.sh restore_survivor   the same with a new snapshot of the last node
#   usual.sh force_new_cluster  the last node becomes a cluster of one, and the others join it as learners
#   usual.sh drop_flags   afterwards, and not timed: etcd loses the flags of that start, which would refuse a restore
# Given by the environment: NODES ("name=address ..."), ENDPOINTS, CA CERT KEY, SSH_KEY KNOWN_HOSTS, WORK,
# NODE_TLS (the options of etcdctl on a node), ANSWER (the wait for a member),
# ETCDCTL, AGE, RECIPIENTS and IDENTITY (a file), OBJECT, UPLOAD and DOWNLOAD (commands: FILE OBJECT, OBJECT FILE),
# DATA_DIR OWNER, CONTROL_PLANE (names or empty). With units no more; with static pods MANIFESTS (the kubelet's directory), ASIDE (where a manifest is out of its
# sight, %s its name) and ETCDUTL (a program to bring along: kubeadm puts none on a node).
set -euo pipefail

# One connection a node, kept: a login each time would cost the script seconds.
ssh_options=(-q -i "$SSH_KEY" -o "UserKnownHostsFile=$KNOWN_HOSTS" -o StrictHostKeyChecking=yes -o BatchMode=yes
  -o ControlMaster=auto -o "ControlPath=$WORK/%h" -o ControlPersist=60)
etcdctl=("$ETCDCTL" --endpoints "$ENDPOINTS" --cacert "$CA" --cert "$CERT" --key "$KEY")
PATIENCE_S=35 # longer than any pod's grace
etcdutl=etcdutl
[[ -z $ETCDUTL ]] || etcdutl=/var/tmp/etcdutl # /tmp may forbid programs

on() { local address=$1; shift; ssh "${ssh_options[@]}" "quorate@$address" "$@"; }
# Call a function with the name and the address of each node, for all nodes at once. Fail if one call fails.
for_all() {
  local node pid pids=()
  for node in $NODES; do "$1" "${node%%=*}" "${node#*=}" "${@:2}" & pids+=($!); done
  for pid in "${pids[@]}"; do wait "$pid"; done
}
run_on_node() { on "$2" "$3"; }
everywhere() { for_all run_on_node "$1"; }
say() { echo "$(date +%s.%N) $*"; }
manifest() { echo "$MANIFESTS/$1.yaml"; }
aside() { printf "$ASIDE" "$1"; }

hang_up() {
  for node in $NODES; do ssh "${ssh_options[@]}" -O exit "quorate@${node#*=}" 2>/dev/null || true; done
}
trap hang_up EXIT

# A pod's end is waited for as its grace lets it: the manifests of all nodes are out before the first is waited for. A
# kubelet whose API server has no etcd hangs for minutes and sees none of it, so in the end the containers are stopped.
stop() {
  local name kill="" limit=$(($(date +%s) + PATIENCE_S))
  if [[ -z $MANIFESTS ]]; then
    # A leader that is stopped together with its followers would try for 7 s to hand over. Its data is replaced anyway.
    [[ $1 != etcd ]] || kill="sudo systemctl kill --signal=KILL etcd 2>/dev/null;"
    everywhere "$kill sudo systemctl stop $*"
    return
  fi
  for name in "$@"; do
    everywhere "! sudo test -e $(manifest "$name") || sudo mv $(manifest "$name") $(aside "$name")"
  done
  everywhere "for name in $*; do
    while test -n \"\$(sudo /opt/crictl/crictl pods --quiet --state ready --name ^\$name-)\"; do
      test \$(date +%s) -lt $limit || for each in $*; do
        sudo /opt/crictl/crictl ps --quiet --name ^\$each\$ | xargs -r sudo /opt/crictl/crictl stop --timeout 0 >&2
      done
      sleep 0.2
    done
  done"
}

start() {
  local name
  if [[ -z $MANIFESTS ]]; then everywhere "sudo systemctl start --no-block $*"; return; fi
  for name in "$@"; do everywhere "sudo mv $(aside "$name") $(manifest "$name")"; done
}

wait_for() {
  local name
  for name in "$@"; do # `is-active` of several is satisfied by one
    if [[ -z $MANIFESTS ]]; then
      everywhere "until systemctl is-active -q $name; do sleep 0.2; done"
    else
      everywhere "until test -n \"\$(sudo /opt/crictl/crictl ps --quiet --state running --name '^$name\$')\"; do sleep 0.2; done"
    fi
  done
  # A unit of an API server is active when it is ready; of a pod nobody but the API server itself says so.
  [[ -z $MANIFESTS ]] || everywhere "until sudo kubectl --kubeconfig /etc/kubernetes/admin.conf get --raw /readyz \
    >/dev/null 2>&1; do sleep 0.2; done"
}

backup() {
  local one=${ENDPOINTS%%,*}
  say snapshot
  "$ETCDCTL" --endpoints "$one" --cacert "$CA" --cert "$CERT" --key "$KEY" snapshot save "$WORK/usual.db" >/dev/null
  say pack
  zstd -q -f -3 -T0 "$WORK/usual.db" -o "$WORK/usual.db.zst"
  store
}

far_backup() {
  local first=${NODES%% *}
  pack_on_node "${first#*=}" "$WORK/usual.db.zst"
  store
}

pack_on_node() {
  say snapshot
  on "$1" "sudo etcdctl --endpoints https://$1:2379 $NODE_TLS snapshot save /tmp/saved.db >/dev/null 2>&1 \
    && sudo zstd -q -3 -T0 -c /tmp/saved.db && sudo rm /tmp/saved.db" >"$2"
}

store() {
  local each recipients=()
  for each in $RECIPIENTS; do recipients+=(-r "$each"); done
  say encrypt
  "$AGE" "${recipients[@]}" -o "$WORK/usual.db.zst.age" "$WORK/usual.db.zst"
  say upload
  $UPLOAD "$WORK/usual.db.zst.age" "$OBJECT"
  say done
}

restore() {
  say fetch
  $DOWNLOAD "$OBJECT" "$WORK/fetched.db.zst.age"
  "$AGE" -d -i "$IDENTITY" "$WORK/fetched.db.zst.age" >"$WORK/fetched.db.zst"
  replace_data
}

restore_survivor() {
  pack_on_node "${NODES##*=}" "$WORK/fetched.db.zst"
  replace_data
}

unpack_on_node() {
  on "$2" "zstd -q -f -d -o /tmp/usual.db" <"$WORK/fetched.db.zst"
  [[ -z $ETCDUTL ]] || scp "${ssh_options[@]}" "$ETCDUTL" "quorate@$2:$etcdutl"
}

restore_on_node() {
  on "$2" "sudo $etcdutl snapshot restore /tmp/usual.db --name $1 --data-dir $DATA_DIR \
    --initial-cluster $3 --initial-cluster-token $4 --initial-advertise-peer-urls https://$2:2380 >/dev/null 2>&1 \
    && sudo chown -R $OWNER $DATA_DIR && rm /tmp/usual.db"
}

wait_for_health() {
  until "${etcdctl[@]}" endpoint health --command-timeout="$ANSWER" --dial-timeout="$ANSWER" >/dev/null 2>&1; do sleep 0.2; done
}

replace_data() {
  local cluster="" token="restored-$(date +%s)" node
  for node in $NODES; do cluster+="${cluster:+,}${node%%=*}=https://${node#*=}:2380"; done

  say copy
  for_all unpack_on_node

  if [[ -n $CONTROL_PLANE ]]; then
    say stop the control plane
    stop $CONTROL_PLANE
  fi
  say stop
  stop etcd

  say move
  everywhere "! sudo test -e $DATA_DIR || sudo mv $DATA_DIR $DATA_DIR.before-$token"

  say restore
  for_all restore_on_node "$cluster" "$token"

  say start
  start etcd

  say wait
  wait_for_health

  if [[ -n $CONTROL_PLANE ]]; then
    say start the control plane
    start $CONTROL_PLANE
    wait_for $CONTROL_PLANE
  fi
  say done
}

# Start etcd with further flags. Of a flag that is given twice, the last one counts.
DROP_IN=/run/systemd/system/etcd.service.d/once.conf
start_with_flags() {
  [[ -z $MANIFESTS ]] || { start_pod_with_flags "$@"; return; }
  on "$1" "sudo mkdir -p ${DROP_IN%/*} \
    && line=\$(systemctl show -P ExecStart etcd | sed 's/.*argv\[\]=//; s/ ; .*//') \
    && printf '[Service]\nExecStart=\nExecStart=%s\n' \"\$line $2\" | sudo tee $DROP_IN >/dev/null \
    && sudo systemctl daemon-reload && sudo systemctl restart etcd"
}

# A kubelet whose API server has no etcd hangs for minutes, and would not see a changed manifest. So it is restarted,
# and the old pod is removed meanwhile, without its grace. The API server keeps running, and connects again by itself.
ORIGINAL=/var/tmp/etcd.yaml.original
replace_pod() {
  on "$1" "sudo systemctl stop kubelet && $2 \
    && sudo /opt/crictl/crictl pods --quiet --name ^etcd- | xargs -r sudo /opt/crictl/crictl rmp --force >&2 && sudo systemctl start kubelet"
}

start_pod_with_flags() {
  local flag edits="" added=""
  for flag in $2; do
    edits+=" -e '/^    - ${flag%%=*}=/d'"
    added+="\\n    - $flag"
  done
  replace_pod "$1" "{ sudo mv $(aside etcd) $ORIGINAL 2>/dev/null || sudo mv $(manifest etcd) $ORIGINAL; } \
    && sudo sed $edits -e 's|^    - etcd\$|&$added|' $ORIGINAL | sudo tee $(manifest etcd) >/dev/null \
    && sudo grep -q -F -e '    - $flag' $(manifest etcd)"
}

# etcd refuses a change of its members until the last one has settled.
retry() {
  local limit=$((SECONDS + 600))
  until "$@" 2>/dev/null; do ((SECONDS < limit)) || return 1; sleep 0.2; done
}

# etcd takes one learner at a time.
force_new_cluster() {
  local survivor=${NODES##* } node id stop_unit=""
  [[ -n $MANIFESTS ]] || stop_unit="sudo systemctl stop etcd &&" # the pod of a wiped node has ended already
  local cluster="${survivor%%=*}=https://${survivor#*=}:2380"
  local member=("$ETCDCTL" --endpoints "https://${survivor#*=}:2379" --cacert "$CA" --cert "$CERT" --key "$KEY" member)
  say force
  start_with_flags "${survivor#*=}" --force-new-cluster
  for node in ${NODES% *}; do
    say "join ${node%%=*}"
    cluster+=",${node%%=*}=https://${node#*=}:2380"
    id=$(retry "${member[@]}" add "${node%%=*}" --learner --peer-urls "https://${node#*=}:2380" | awk '/^Member/ { print $2 }')
    on "${node#*=}" "$stop_unit sudo rm -rf $DATA_DIR"
    start_with_flags "${node#*=}" "--initial-cluster=$cluster --initial-cluster-state=existing"
    retry "${member[@]}" promote "$id" >/dev/null
  done
  say wait
  wait_for_health
  [[ -n $MANIFESTS ]] || everywhere "sudo rm $DROP_IN && sudo systemctl daemon-reload"
  say done
}

drop_flags() {
  local node
  if [[ -z $MANIFESTS ]]; then
    on "${NODES##*=}" "sudo systemctl restart etcd"
    wait_for_health
    return
  fi
  for node in $NODES; do
    replace_pod "${node#*=}" "sudo mv $ORIGINAL $(manifest etcd)"
    wait_for_health
  done
}

"$1"
