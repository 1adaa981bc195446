"""The titles of steps that are printed in other words than they are stored.

The stored title is part of the plan's digest, so it never changes; JSON output and records have it too. A step that
was reworded names its printed title in `get_stored_title`, so that a search finds the step. Whatever prints a title
passes it through `reword_step_title`. A new step needs no entry here.
"""

UNDO_PREFIX = "Undo: "
# The stored title, and the printed one.
PLAIN_TITLES = {
    # Every operation
    "Look at every node": "Inspect every node",
    "Look at every node again": "Inspect every node again",
    "Take over the claims": "Take over the claims on the nodes",
    "Compare with the state before": "Compare the cluster with its earlier state",
    # backup, verify, prune
    "Choose the member": "Choose a member",
    "Stream its snapshot into the store": "Stream the snapshot into the store",
    "Read it back and compare": "Read the snapshot back and compare it",
    "Store the bundle of node files": "Store the nodes' certificates and configuration",
    "Copy it to the other stores": "Copy the backup to the other stores",
    "Remove every version of them": "Remove these backups from the store",
    # prove
    "Choose the newest backup that counts": "Choose the newest usable backup",
    "Restore the backup there": "Restore the backup in the sandbox",
    "Start etcd from it and compare its hash": "Start etcd on the data and compare its hash",
    "Start an API server on it, if one is configured": "Start an API server, if one is configured",
    "Remove everything from the sandbox and verify it": "Empty the sandbox and check that it is empty",
    # restore
    "Take the nodes over from who was aborted": "Take over the nodes from the aborted operation",
    "Give the nodes their restore tools": "Copy the restore tools to the nodes",
    "Let etcd replay a copy of the member's data": "Start a temporary etcd on a copy of the data",
    "Take a snapshot of the member into the store": "Store a snapshot of the member",
    "Remove the copy": "Remove the copy of the data",
    "Prove that every node staged the same content": "Check that every node restored the same data",
    "Run etcd on a copy of what is staged": "Start a temporary etcd on the restored data",
    "Log in to it as to the restored cluster": "Test the login on the temporary etcd",
    "List the keys that are there": "Save the names of the current keys",
    "Bar etcd and the control plane from starting": "Keep etcd and the control plane from starting",
    "Stop the control plane and see it gone": "Stop the control plane",
    "Stop etcd and see it gone": "Stop etcd",
    "Shut out who is gone": "Block the lost nodes",
    "Let in who was shut out before": "Unblock the nodes that were blocked earlier",
    "Take who is gone out of the API servers' lists": "Remove the lost members from --etcd-servers",
    "Admit the clients": "Let clients reach etcd again",
    "Correct kubeadm's record": "Update kubeadm's configuration",
    "Give new nodes their role again": "Give the new nodes their role again",
    "Compare with the keys of before": "List what the restore changed",
    "Lift the bars": "Allow normal starts again",
    "Take these tools away again": "Remove the restore tools from the nodes",
    # freeze, tidy, lay, start-member
    "Write down what runs": "Record which services run",
    "Remove what is kept too long": "Remove the old data directories",
    "Lay what is missing": "Restore the missing files",
    "Start its etcd": "Start etcd on the node",
    "Start its control plane": "Start the control plane on the node",
    "Wait until its API server is ready": "Wait until the API server is ready",
    "Take the second names away": "Remove the temporary hard links",
    "Start its etcd and see it vote": "Start etcd and wait until the member votes",
    # replace-member, scale, migrate
    "See that a new member could begin there": "Check that a new member can start on the node",
    "Bar its etcd from starting": "Keep the member from starting",
    "Bar it from starting": "Keep the member from starting",
    "Stop its etcd and see it gone": "Stop the member",
    "See that the others hold without it": "Check that the other members keep the quorum",
    "Remove it from the cluster": "Remove the member from the cluster",
    "Add it as a learner": "Add the member as a learner",
    "Let it join on an empty directory": "Let the learner join with an empty directory",
    "Keep its data, put the new in its place": "Swap the data directories",
    "Give it its vote once it has caught up": "Promote the learner when it has caught up",
    "Lift the bar": "Allow normal starts again",
    "Try its program, flags and certificates": "Test the etcd program, flags and certificates",
    "Measure its disk": "Measure the disk",
    "Let it receive the data": "Let the learner receive the data",
    "Give it its vote": "Promote the learner",
    "Compare it with the others, and prove that it serves": "Verify the new member",
    "Stop its control plane": "Stop the control plane on the node",
    "Keep its etcd from starting": "Stop the removed member for good",
    "Restart the API server with the new list": "Restart the API server with the new member list",
    "Record it for kubeadm": "Update kubeadm's configuration",
    # maintain
    "Write through the API servers": "Test a write through the API servers",
    "Disarm the alarm NOSPACE": "Disarm the NOSPACE alarm",
    # rotate-certificates, rotate-authority
    "Make and sign the new pairs": "Create and sign the new certificates",
    "Put the new pairs into place, one member after another": "Install the new certificates, member by member",
    "Put the new pairs into place": "Install the new certificates",
    "Check that each member serves with them": "Check that each member uses the new certificates",
    "Check that it serves with them": "Check that the member uses the new certificates",
    "Make the new authority": "Create the new certificate authority",
    "Let Quorate trust both": "Let Quorate trust both authorities",
    "Restart, trusting both": "Restart and trust both authorities",
    "Prove that every port accepts the new pairs": "Check that every port accepts the new certificates",
    "Restart, trusting the new one alone": "Restart and trust only the new authority",
    "Prove that every port refuses the old pairs": "Check that every port refuses the old certificates",
    "Put the new key into place": "Install the key of the new authority",
    # update-member
    "Give it certificates for both addresses": "Install certificates for both addresses",
    "Restart it to listen at both addresses": "Restart the member with both addresses",
    "Connect to it from every other node": "Connect to the member from every other node",
    "Tell the cluster its peer URLs": "Update the member's peer URLs in the cluster",
    "Restart it with the new address alone": "Restart the member with only the new address",
    # upgrade
    "Bring the new version and try its flags": "Copy the new version and test the flags with it",
    "Start it on the backup in the sandbox": "Test the new version on the backup in the sandbox",
    "End the downgrade that is enabled": "Cancel the enabled downgrade",
    "See the cluster's version": "Check the cluster's version",
}
# These titles have the name of a member inside: the text before it, the text after it, and the plain title.
PLAIN_TITLES_AROUND_MEMBER = (
    ("Put the new pairs into place on ", "", "Install the new certificates"),
    ("Check that ", " serves with them", "Check that the member uses the new certificates"),
)


def get_stored_title(printed: str, *, stored: str = "") -> str:
    """Return the title that plans store for a printed one. `stored` chooses among several that print alike."""
    titles = [title for title, plain in PLAIN_TITLES.items() if plain == printed and stored in {"", title}]
    if len(titles) != 1:
        raise ValueError(f"PLAIN_TITLES has {len(titles)} stored titles for {printed!r}, and exactly one is needed")
    return titles[0]


def format_stored_title(printed: str, *, member: str) -> str:
    """Return the stored title that has the name of the member inside."""
    return {plain: before + member + after for before, after, plain in PLAIN_TITLES_AROUND_MEMBER}[printed]


def reword_step_title(title: str) -> str:
    """Return the title to print. `Undo: ` before it and `: MEMBER` after it are kept; an unknown title is kept."""
    if title.startswith(UNDO_PREFIX):
        return UNDO_PREFIX + reword_step_title(title.removeprefix(UNDO_PREFIX))
    own_title, separator, member = title.partition(": ")
    if own_title in PLAIN_TITLES:
        return PLAIN_TITLES[own_title] + separator + member
    for before, after, plain_title in PLAIN_TITLES_AROUND_MEMBER:
        if not separator and title.startswith(before) and title.endswith(after):
            return f"{plain_title}: {title.removeprefix(before).removesuffix(after)}"
    return title
