"""Credentials and the files of a kit have the limit of size that all files of users have."""

import os
from datetime import UTC, datetime
from pathlib import Path

import pytest

from activities.adapters.local.credential_files import LocalCredentialFiles
from activities.user_files import FILE_BYTES_MAX
from quorate.common.errors import Denied
from tests.support.daemon.edited_inventory import format_inventory
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.kit import export_kit


@pytest.fixture
def large(tmp_path: Path) -> Path:
    (tmp_path / "large").touch()
    os.truncate(tmp_path / "large", FILE_BYTES_MAX + 1)
    return tmp_path / "large"


def test_credential_beyond_the_limit_is_refused(large: Path) -> None:
    with pytest.raises(Denied, match="larger than the limit"):
        LocalCredentialFiles().read(str(large))


@pytest.mark.long
@pytest.mark.server  # slow: it packs all that is installed
def test_file_beyond_the_limit_is_left_out_of_a_kit(tmp_path: Path, large: Path) -> None:
    top = {"state_dir": str(tmp_path / "state"), "stores": {"here": {"directory": str(tmp_path / "store")}}}
    (tmp_path / "quorate.yaml").write_text(format_inventory(top, ssh={"known_hosts": str(large)}))
    kit = export_kit(Wiring(load_settings(tmp_path / "quorate.yaml"), "test"), tmp_path / "kit", datetime.now(UTC))
    assert f"{large} is not in the kit: File is larger than the limit of 64 MiB" in kit.findings
