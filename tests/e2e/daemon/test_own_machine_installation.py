"""Type the manual's steps for systemd on a machine of the lab, and then those of the offline kit on another."""

import re
import subprocess
import sys

import pytest

from deploy.lab.conda import pack_python
from deploy.lab.lab import node_exec, put_files, wreck
from deploy.lab.machine import NodeFile
from deploy.lab.node_access import get_container
from deploy.lab.write_journal import WriteJournal
from tests.support.e2e.labs import run_lab
from tests.support.repository import ROOT

pytestmark = [pytest.mark.lab, pytest.mark.long]
# Python, and no account `quorate`. Afterwards only the lab can be reached.
PREPARE = """mkdir /opt/python; tar -C /opt/python -xf python.tar; ln -s /opt/python/bin/python3{,.15} /usr/local/bin
userdel -r quorate; ip route del default"""
# Step 2 of the page has no commands.
MOVE_FILES = """quorate down
mv quorate.yaml pki known_hosts prod-age.key /etc/quorate; cp .ssh/id_ed25519 /etc/quorate; mv state /var/lib/quorate
sed -i 's,/root/state,/var/lib/quorate/state,; s,/root/.ssh/,/root/,; s,/root/,/etc/quorate/,' /etc/quorate/*.yaml
sed -i '/^ReadWritePaths=/a ReadWritePaths=/srv/backups' /etc/systemd/system/quorate.service
chown -R quorate /srv/backups"""


@pytest.fixture(scope="module")
def lab():
    yield from run_lab("om", members=1, control_plane="none", spares=2)


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    return NodeFile("/root/python.tar", pack_python(tmp_path_factory.mktemp("python"), print).read_bytes())


@pytest.fixture(scope="module")
def journal(lab):
    return WriteJournal(lab)


def type_on(lab, machine, commands, folder="/root"):
    script = f"export PIP_NO_INDEX=1 PIP_FIND_LINKS=/root/wheels; cd {folder}\n{commands}"
    exit_code, output = node_exec(lab, machine, ["timeout", "400", "bash", "-ec", script])
    assert exit_code == 0, f"{commands}\n{output}"
    return output


@pytest.fixture(scope="module")
def installed(lab, python, tmp_path_factory):
    """The first spare after the steps of the page. It has the packages that a registry would give."""
    machine, wheels = lab.spares[0], tmp_path_factory.mktemp("wheels")
    download = [sys.executable, "-m", "pip", "download", "--quiet", "-d", wheels, f"{ROOT}[server]", "hatchling"]
    subprocess.run(download, check=True)
    names = subprocess.check_output(["git", "ls-files", ":!tests"], cwd=ROOT, text=True).splitlines()
    files = [NodeFile(f"/root/clone/{name}", (ROOT / name).read_bytes()) for name in names]
    files += [NodeFile(f"/root/wheels/{each.name}", each.read_bytes()) for each in wheels.iterdir()]
    files += [
        NodeFile(f"/root/.ssh/{each.name}", each.read_bytes(), 0o600) for each in (lab.folder / "ssh").iterdir()
    ]
    put_files(lab, machine, [*files, python])
    section = (ROOT / "docs/operate/daemon.md").read_text().partition("\n## systemd\n")[2].partition("\n## ")[0]
    install, start = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    type_on(lab, machine, PREPARE)
    type_on(lab, machine, install, "/root/clone")
    type_on(lab, machine, f"quorate init quorate@{lab.nodes[0].address} --cluster prod --store /srv/backups")
    type_on(lab, machine, f"quorate up --detach\n{MOVE_FILES}")
    type_on(lab, machine, start)
    assert "the daemon has done the checks" in type_on(lab, machine, "quorate doctor --verbose", "/etc/quorate")
    return machine


def test_daemon_of_the_page_about_systemd_backs_up_and_restores(lab, installed, journal):
    journal.write_keys()
    type_on(lab, installed, "quorate backup prod")
    wreck(lab, "wipe", lab.nodes[0].name)
    type_on(lab, installed, "quorate restore prod --confirm prod")
    assert journal.take_lost_writes() == []
    type_on(lab, installed, "chown root /etc/quorate/id_ed25519")
    assert "Permission denied" in type_on(lab, installed, "! quorate doctor --verbose")
    type_on(lab, installed, "chown quorate /etc/quorate/id_ed25519")


def test_kit_restores_on_a_machine_without_a_network(lab, python, installed, journal):
    journal.write_keys()
    secrets = "/etc/quorate/pki /etc/quorate/prod-age.key /etc/quorate/id_ed25519"
    type_on(lab, installed, "quorate backup prod; quorate kit export kit.zip; systemctl stop quorate")
    type_on(lab, installed, f"tar --owner root --group root -cf brought.tar /root/kit.zip /srv/backups {secrets}")
    wreck(lab, "wipe", lab.nodes[0].name)
    blank = lab.spares[1]
    put_files(lab, blank, [python])
    archive, _ = get_container(lab, installed).get_archive("/root/brought.tar")
    get_container(lab, blank).put_archive("/root", b"".join(archive))
    type_on(lab, blank, f"{PREPARE}\ntar -C / -xf brought.tar")
    readme = type_on(lab, blank, "python3 -m zipfile -e kit.zip /tmp/kit; cat /tmp/kit/README.md")
    *preparation, state, restore = re.findall(r"^    (.*?)(?:  #.*)?$", readme, re.MULTILINE)
    restore = restore.replace("CLUSTER", "prod --confirm prod")
    type_on(lab, blank, "\n".join((*preparation, f"{state} || [ $? = 3 ]", restore)))
    assert journal.take_lost_writes() == []
