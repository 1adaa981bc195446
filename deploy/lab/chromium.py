"""Chromium, from Debian's packages: unpacked into the cache, not installed; tests look at pages with it."""

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from deploy.lab import apt
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.errors import LabError

if TYPE_CHECKING:
    from deploy.lab.process import Say

PACKAGES = ("chromium", "chromium-common", "fonts-dejavu-core", "poppler-utils")
BROWSER = "usr/lib/chromium/chromium"
BESIDE = "usr/lib/chromium/icudtl.dat"  # of chromium-common
PATIENCE_S = 120


@dataclass(frozen=True, slots=True)
class Chromium:
    """A browser, the folder of poppler's programs, and the folders of libraries that the machine lacks."""

    browser: Path
    poppler: Path
    libraries: tuple[str, ...] = ()

    def run(self, *argv: str, profile: Path) -> subprocess.CompletedProcess[str]:
        """Headless, without a network of its own to talk to; what the console says is on standard error."""
        words = [
            str(self.browser),
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--disable-background-networking",
            "--disable-component-update",
            "--host-resolver-rules=MAP * ~NOTFOUND",
            "--hide-scrollbars",
            "--enable-logging=stderr",
            f"--user-data-dir={profile}",
            *argv,
        ]
        return subprocess.run(
            words, capture_output=True, text=True, check=False, env=self.environment(), timeout=PATIENCE_S
        )

    def build_launch_options(self) -> dict[str, Any]:
        """Return the options with which Playwright starts it. It resolves no name but those of loopback."""
        return {
            "executable_path": self.browser,
            "env": self.environment(),
            "args": [
                "--disable-gpu",
                "--host-resolver-rules=MAP *localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            ],
        }

    def program(self, name: str, *argv: str) -> str:
        """One of poppler's, which read what was printed."""
        words = [str(self.poppler / name), *argv]
        done = subprocess.run(words, capture_output=True, text=True, check=False, env=self.environment())
        if done.returncode:
            raise LabError(f"`{' '.join(words)}` exited {done.returncode}: {done.stderr.strip()[-300:]}")
        return done.stdout

    def environment(self) -> dict[str, str]:
        return {**os.environ, "LD_LIBRARY_PATH": ":".join(self.libraries)}


def get_folder() -> Path:
    return get_cache() / "chromium"


def make_chromium(say: Say) -> Chromium:
    """Return the browser, unpacked unless the cache has it; LabError says what is missing."""
    if installed := os.environ.get("QUORATE_LAB_BROWSER"):  # only Debian has these packages
        return Chromium(Path(installed), Path("/usr/bin"))
    with lock_cache("build-chromium"):
        if not all((get_folder() / name).is_file() for name in (BROWSER, BESIDE)):
            say("lab: unpacking Debian's package chromium and what it needs (usually 40 s)")
            apt.update_index()
            unpacked = get_cache() / "work" / "chromium"
            apt.unpack_packages(packages_to_unpack(apt.not_installed(PACKAGES)), unpacked)
            shutil.rmtree(get_folder(), ignore_errors=True)
            unpacked.rename(get_folder())
    libraries = sorted({str(path.parent) for path in get_folder().glob("usr/lib/**/*.so*")})
    return Chromium(get_folder() / BROWSER, get_folder() / "usr/bin", tuple(libraries))


def packages_to_unpack(not_installed: tuple[str, ...]) -> tuple[str, ...]:
    """Return the packages of the browser, whether this machine has them or not, and the libraries that it lacks.

    A library is found wherever it is, the browser's own files only beside its program.
    """
    return tuple(dict.fromkeys((*PACKAGES, *not_installed)))
