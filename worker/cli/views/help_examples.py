"""The groups and the examples of `--help`. A command is named by its words after `quorate`.

The description of a command is the docstring of its function; lists of commands show its first sentence.
"""

# What `quorate --help` lists. It has to fit on one screen; `quorate --help-all` lists GROUPS.
USUAL_COMMANDS: dict[str, tuple[str, ...]] = {
    "Set up": ("init", "up"),
    "Every day": ("status", "inspect", "backup", "snapshots", "doctor", "drill"),
    "In an incident": ("restore", "undelete", "revert", "replace-member"),
}

# The headings under which a group lists its commands. A group with few commands needs none.
GROUPS: dict[str, dict[str, tuple[str, ...]]] = {
    "": {
        "Set up": ("init", "up", "down", "reload", "config", "hosts", "keys", "kit", "fetch-etcd", "help", "version"),
        "Every day": ("status", "console", "inspect", "backup", "snapshots", "doctor", "schedule", "drill", "report"),
        "In an incident": (
            "page",
            "changes",
            "plan",
            "restore",
            "undelete",
            "revert",
            "replace-member",
            "start-member",
            "freeze",
            "thaw",
            "lay",
            "defrag",
        ),
        "Steer an operation": (
            "operations",
            "watch",
            "approve",
            "retry",
            "skip",
            "rollback",
            "cancel",
            "abort",
            "adopt",
            "accept",
            "audit",
        ),
        "Change a cluster": (
            "maintain",
            "set-flags",
            "upgrade",
            "scale",
            "migrate",
            "update-member",
            "rotate-certificates",
            "rotate-authority",
            "preflight",
            "tidy",
        ),
    },
    "snapshots": {
        "Look at backups": ("ls", "show", "verify"),
        "Get data out of a backup": ("pull", "extract", "browse"),
        "Manage the store": ("import", "prune", "protect", "unprotect"),
    },
    "schedule": {"Look at schedules": ("ls", "history"), "Steer a schedule": ("run-now", "pause", "resume")},
    "drill": {"Choose a drill": ("ls", "due", "validate"), "Run a drill": ("start",)},
    "keys": {"Check keys": ("ls", "test"), "Create keys": ("new", "rotate")},
}

# The headings under which a command lists its options. The remaining options follow them.
OPTION_GROUPS: dict[str, dict[str, tuple[str, ...]]] = {
    "": {"Options without a command": ("--state", "--env", "--label", "--name", "--all", "--fresh")},
    "init": {
        "Inventory": ("--cluster", "--add", "--from", "--out", "--state-dir"),
        "Store": ("--store", "--s3-endpoint", "--s3-region", "--azure-endpoint", "--azure-identity"),
        "SSH": (
            "--identity",
            "--certificate",
            "--ssh-config",
            "--jump",
            "--port",
            "--host",
            "--fingerprint",
            "--known-hosts",
            "--allow-sudo-log",
        ),
        "etcd and Kubernetes": ("--etcd", "--fetch-pki", "--ca", "--cert", "--key", "--kubeconfig"),
        "Keys and backups": ("--age-key", "--trust", "--ca-keys"),
        "Restore tool": ("--fetch-etcd", "--etcd-release", "--etcd-sha256"),
    },
}

# Each example is its purpose and its command.
EXAMPLES: dict[str, tuple[tuple[str, str], ...]] = {
    "": (
        ("Describe a cluster in a new inventory.", "quorate init root@10.0.0.1 --store s3://backups/etcd"),
        ("Start the daemon, which takes the backups.", "quorate up --detach"),
        ("See the state of every cluster, and what to do next.", "quorate"),
    ),
    "status": (
        ("Show every cluster.", "quorate status"),
        ("Show the production clusters that fail.", "quorate status --state fail --env production"),
        ("Ask the nodes of one region now, for a script.", "quorate status --label region=eu --fresh -o json"),
    ),
    "console": (
        ("Open the console in a browser.", "quorate console"),
        ("Let kim make a passkey.", "quorate console --invite kim"),
    ),
    "inspect": (
        ("Examine the cluster prod once.", "quorate inspect prod"),
        ("Examine it again every 10 seconds.", "quorate inspect prod --watch 10"),
    ),
    "changes": (
        ("Show what was written and deleted in the last two hours.", "quorate changes prod --since 2h"),
        ("Show only the namespace shop.", "quorate changes prod --namespace shop"),
    ),
    "backup": (
        ("Take a backup of the cluster prod.", "quorate backup prod"),
        ("Take the snapshot from one certain member.", "quorate backup prod --from etcd-2"),
    ),
    "doctor": (
        ("Check all clusters.", "quorate doctor"),
        ("Check one cluster, and print JUnit XML for a CI job.", "quorate doctor prod -o junit"),
    ),
    "snapshots": (("List the backups of the cluster prod.", "quorate snapshots ls prod"),),
    "snapshots ls": (("List the backups of the cluster prod.", "quorate snapshots ls prod"),),
    "snapshots show": (("Show the manifest of the newest backup.", "quorate snapshots show prod/latest"),),
    "snapshots verify": (
        ("Verify the newest backup.", "quorate snapshots verify prod/latest"),
        ("Prove that it can be restored, in the sandbox.", "quorate snapshots verify prod --restore"),
    ),
    "snapshots pull": (
        ("Write the newest snapshot into a file.", "quorate snapshots pull prod/latest snapshot.db"),
        ("Write the snapshot of a moment.", "quorate snapshots pull prod --at 14:03:11 snapshot.db"),
    ),
    "snapshots prune": (
        ("Show which backups would be removed.", "quorate snapshots prune prod --dry-run"),
        ("Remove them.", "quorate snapshots prune prod --confirm prod"),
    ),
    "snapshots import": (("Store a snapshot that etcdctl has saved.", "quorate snapshots import old.db prod"),),
    "snapshots extract": (
        (
            "Write the objects of the namespace shop into a directory.",
            "quorate snapshots extract prod/latest --namespace shop",
        ),
        (
            "Write one Deployment as it was ten minutes ago.",
            "quorate snapshots extract prod/latest --at '10m ago' --namespace shop deployment/web",
        ),
    ),
    "snapshots browse": (
        (
            "List the pods that the newest backup contains.",
            "quorate snapshots browse prod/latest -- kubectl get pods -n shop",
        ),
    ),
    "snapshots protect": (
        ("Keep the newest backup for an audit.", 'quorate snapshots protect prod/latest --reason "yearly audit"'),
    ),
    "snapshots unprotect": (
        (
            "End the protection of a backup.",
            'quorate snapshots unprotect prod/20260301T020000Z-4711 --reason "the audit is over"',
        ),
    ),
    "schedule": (("Show the schedules of all clusters.", "quorate schedule ls"),),
    "schedule ls": (("Show the schedules of all clusters.", "quorate schedule ls"),),
    "schedule run-now": (("Start the scheduled backup before its time.", "quorate schedule run-now prod"),),
    "schedule pause": (
        ("Take no scheduled backups during a change.", 'quorate schedule pause prod --reason "CHG-1042"'),
    ),
    "schedule resume": (("Take scheduled backups again.", "quorate schedule resume prod"),),
    "schedule history": (
        ("Show how the last 50 scheduled backups ended.", "quorate schedule history prod --limit 50"),
    ),
    "drill": (
        ("List the scenarios.", "quorate drill ls"),
        ("Run one of them on the cluster stage.", "quorate drill start leader-failover stage"),
    ),
    "drill start": (
        ("Show what the drill would do.", "quorate drill start leader-failover stage --dry-run"),
        ("Run it on the cluster stage.", "quorate drill start leader-failover stage"),
    ),
    "drill ls": (("List the scenarios and their last runs.", "quorate drill ls"),),
    "drill due": (("List the drills that you have to run.", "quorate drill due"),),
    "drill validate": (("Check a scenario of your own.", "quorate drill validate my-drill.yaml"),),
    "report": (
        ("Write the report of the last operation into a file.", "quorate report latest -o report.html"),
        ("Check later that nobody has changed it.", "quorate report verify report.html"),
    ),
    "report make": (
        ("Write the report of the last operation into a file.", "quorate report latest -o report.html"),
        ("Print it as Markdown, for a ticket.", "quorate report latest -f md"),
    ),
    "report verify": (
        (
            "Check a report with the fingerprint of its signer.",
            "quorate report verify report.html --key SHA256:FINGERPRINT",
        ),
    ),
    "report trend": (("Compare the operations of the cluster prod.", "quorate report trend prod"),),
    "page": (
        ("Print the runbook of a restore.", "quorate page restore"),
        ("Print the page of an alert.", "quorate page QuorateSnapshotTooOld"),
    ),
    "plan": (("Show what a restore of the cluster prod would do.", "quorate plan restore prod"),),
    "plan restore": (
        ("Show the plan for the newest data.", "quorate plan restore prod"),
        ("Show the plan for the data of a surviving member.", "quorate plan restore prod --from-member etcd-1"),
    ),
    "plan replace-member": (
        ("Show how the member etcd-2 would be replaced.", "quorate plan replace-member prod etcd-2"),
    ),
    "restore": (
        ("Show the plan, and change nothing.", "quorate restore prod --dry-run"),
        ("Restore from the default source. Quorate shows the plan and asks first.", "quorate restore prod"),
        ("Restore a snapshot file of this machine.", "quorate restore prod --snapshot ./snapshot.db"),
        ("Restore a snapshot file on a node.", "quorate restore prod --snapshot etcd-1:/backup/snapshot.db"),
        ("Restore the newest write that continuous backup has stored.", "quorate restore prod --at latest"),
        (
            "Restore a lost cluster onto the blank machines of prod-2.",
            "quorate restore prod-2 --snapshot prod/latest --at latest",
        ),
        (
            "Restore the data of a surviving member while one node is switched off.",
            'quorate restore prod --from-member etcd-1 --powered-off etcd-3="switched off in the console"',
        ),
    ),
    "replace-member": (
        ("Replace the member etcd-2.", "quorate replace-member prod etcd-2"),
        (
            "Show the plan for the member whose data differs from the others.",
            "quorate replace-member prod --odd-one-out",
        ),
    ),
    "undelete": (
        ("Show what would come back.", "quorate undelete prod --namespace shop --dry-run"),
        ("Bring back the namespace shop.", "quorate undelete prod --namespace shop"),
        ("Bring back one Deployment.", "quorate undelete prod --namespace shop deployment/web"),
        (
            "Bring back a definition with its objects.",
            "quorate undelete prod --cluster-scoped crd/widgets.example.com",
        ),
    ),
    "revert": (
        ("Take back the last change of two objects.", "quorate revert prod --namespace shop configmap/web secret/db"),
        ("Take keys back to a time.", "quorate revert prod --prefix /app/ --at 14:03"),
    ),
    "start-member": (("Start the failed member etcd-2.", "quorate start-member prod etcd-2"),),
    "freeze": (
        ("Show what would be stopped.", "quorate freeze prod --dry-run"),
        ("Stop the cluster prod.", "quorate freeze prod"),
    ),
    "thaw": (("Start the cluster prod again.", "quorate thaw prod"),),
    "lay": (("Put the missing files back on the node etcd-2.", "quorate lay prod --node etcd-2"),),
    "defrag": (
        ("Show the size of each database, and change nothing.", "quorate defrag prod --dry-run"),
        ("Free the space.", "quorate defrag prod"),
    ),
    "operations": (("List the newest operations.", "quorate operations ls"),),
    "operations ls": (
        ("List the newest operations.", "quorate operations ls"),
        ("List every restore.", "quorate operations ls --kind restore --all"),
    ),
    "operations show": (("Show the newest operation.", "quorate operations show latest"),),
    "watch": (("Follow the operation that runs now.", "quorate watch"),),
    "approve": (
        ("Read the plan. This prints the command that approves it.", "quorate approve OPERATION"),
        ("Approve the plan that you have read.", "quorate approve OPERATION --digest DIGEST"),
    ),
    "retry": (("Run the failed step again, after you have removed the cause.", "quorate retry OPERATION"),),
    "skip": (("Continue without the failed step.", "quorate skip OPERATION"),),
    "rollback": (("Undo a held operation.", "quorate rollback OPERATION"),),
    "cancel": (("Stop a running operation, and undo it.", "quorate cancel OPERATION"),),
    "abort": (("End a held operation, to continue by hand.", "quorate abort OPERATION"),),
    "adopt": (
        ("Show which operation has claimed the nodes.", "quorate adopt prod --dry-run"),
        ("Take it over.", "quorate adopt prod"),
    ),
    "accept": (("Accept what has become worse since an operation.", "quorate accept OPERATION"),),
    "audit": (("Show what the newest operation did.", "quorate audit show latest"),),
    "audit show": (("Show what the newest operation did.", "quorate audit show latest"),),
    "audit verify": (("Check the audit trail of the newest operation.", "quorate audit verify latest"),),
    "maintain": (
        ("Show the plan, and change nothing.", "quorate maintain prod --dry-run"),
        ("Free the space from a script, without a question.", "quorate maintain prod --confirm prod"),
    ),
    "set-flags": (
        ("Raise the quota.", "quorate set-flags prod quota-backend-bytes=8GiB"),
        (
            "Show what longer timeouts would change in each file.",
            "quorate set-flags prod heartbeat-interval=250ms election-timeout=2500ms --dry-run",
        ),
    ),
    "upgrade": (
        ("Upgrade an etcd that runs as a static pod.", "quorate upgrade prod 3.6.14"),
        (
            "Upgrade an etcd that runs under systemd.",
            "quorate upgrade prod 3.6.14 --release etcd-v3.6.14-linux-amd64.tar.gz",
        ),
    ),
    "scale": (
        ("Add the members that you have written into the inventory.", "quorate scale prod"),
        ("Remove two members.", "quorate scale prod --remove etcd-4 --remove etcd-5"),
    ),
    "migrate": (
        ("Show how the cluster would move to the new nodes of the inventory.", "quorate migrate prod --dry-run"),
    ),
    "update-member": (
        ("Apply the new URLs that you have written into the inventory.", "quorate update-member prod etcd-2"),
    ),
    "rotate-certificates": (
        ("Show which certificates would be renewed.", "quorate rotate-certificates prod --dry-run"),
        ("Renew them.", "quorate rotate-certificates prod"),
    ),
    "rotate-authority": (("Show the plan, and change nothing.", "quorate rotate-authority prod --dry-run"),),
    "preflight": (
        ("Measure all members.", "quorate preflight prod"),
        ("Measure a new machine for 30 seconds.", "quorate preflight prod --host 10.0.0.4 --duration 30s"),
    ),
    "fetch-etcd": (
        ("Get the restore tool from GitHub.", "quorate fetch-etcd prod"),
        ("Get it from a mirror.", "quorate fetch-etcd prod --etcd-release https://mirror.example.com/etcd"),
    ),
    "tidy": (
        ("List the kept data.", "quorate tidy prod"),
        ("Remove what is older than 30 days.", "quorate tidy prod --older-than 30d --confirm prod"),
    ),
    "init": (
        (
            "Describe the cluster of this node, with backups in S3.",
            "quorate init root@10.0.0.1 --store s3://backups/etcd",
        ),
        ("Protect an etcd without SSH.", "quorate init https://etcd.example:2379 --store s3://backups/etcd"),
        ("Add a second cluster to the inventory.", "quorate init root@10.0.1.1 --add --cluster stage"),
        (
            "Describe a blank machine that takes the place of the lost cluster prod.",
            "quorate init root@10.9.0.1 --from prod --store s3://backups/etcd",
        ),
    ),
    "up": (("Start the daemon in the background.", "quorate up --detach"),),
    "down": (("Stop the daemon.", "quorate down"),),
    "reload": (("Put the edited inventory in force.", "quorate reload"),),
    "config": (("Check the inventory.", "quorate config validate"),),
    "config validate": (
        ("Check the inventory.", "quorate config validate"),
        ("Check another file.", "quorate -c new.yaml config validate"),
    ),
    "config show": (("Show the inventory with its defaults.", "quorate config show"),),
    "config schema": (("Print the schema.", "quorate config schema"),),
    "hosts": (("Compare the pinned keys with those of the machines.", "quorate hosts ls prod"),),
    "hosts ls": (("Compare the pinned keys with those of the machines.", "quorate hosts ls prod"),),
    "hosts trust": (
        (
            "Pin the new key of a node that was installed again.",
            "quorate hosts trust etcd-2 --fingerprint SHA256:FINGERPRINT",
        ),
    ),
    "keys": (("Show who can decrypt the backups of the cluster prod.", "quorate keys ls prod"),),
    "keys ls": (("Show who can decrypt the backups of the cluster prod.", "quorate keys ls prod"),),
    "keys test": (
        (
            "Test the copy of the key that you keep in a safe place.",
            "quorate keys test prod --identity /media/safe/age.key",
        ),
    ),
    "keys new": (("Create a second key.", "quorate keys new prod --to escrow.key"),),
    "keys rotate": (
        ("Create the key that replaces the present one.", "quorate keys rotate prod --to /etc/quorate/age-2.key"),
    ),
    "kit": (("Write a kit.", "quorate kit export kit.zip"),),
    "kit export": (("Write a kit.", "quorate kit export kit.zip"),),
    "kit check": (
        ("Check that the kit is complete and at most 14 days old.", "quorate kit check kit.zip --older-than 14d"),
    ),
    "help": (
        ("Show the help of a command.", "quorate help restore"),
        ("Show the help of a command in a group.", "quorate help snapshots verify"),
    ),
    "version": (("Print the version.", "quorate version"),),
}
