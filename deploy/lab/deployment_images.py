"""The images for the tests of deploy/: Quorate's own, and stand-ins for those that it and the compose file pull.

The stand-ins differ from the published images:

- `python` is Debian 12 with the Python of conda-forge.
- `postgres` has the same version, variables, account and data directory, but Debian's build and a shorter script.
- `temporalio/server` has the server and its template from Temporal's source. It runs on Debian and not on Alpine,
  and fills in the template itself, for which the published image uses `dockerize`.
- `temporalio/admin-tools` has the same `temporal-sql-tool`, and BusyBox as its shell. It runs on Debian, and has the
  command `temporal` in version 1.5.1.
"""

import ast
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab import image
from deploy.lab.binaries import TEMPORAL, TEMPORAL_SERVER, download_module, make_recipe
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.conda import pack_python
from deploy.lab.engine import connect_engine
from deploy.lab.process import run_program
from deploy.lab.toolchain import find_go

if TYPE_CHECKING:
    from collections.abc import Iterable

    from deploy.lab.process import Say

ROOT = Path(__file__).parents[2]
STAND_INS = Path(__file__).with_name("stand_ins")
QUORATE_IMAGE = "quorate-lab-quorate:latest"


def make_quorate_image(say: Say) -> str:
    """Build deploy/container/Dockerfile from this tree, and return the name of the image."""
    with tempfile.TemporaryDirectory() as folder:
        base = make_stand_in("base", (pack_python(Path(folder), say), *write_pip_settings(Path(folder))), say)
    with lock_cache("quorate-image"):
        say("lab: building Quorate's image")
        build_with_docker(QUORATE_IMAGE, ROOT / "deploy/container/Dockerfile", ROOT, base, say)
    return QUORATE_IMAGE


def make_compose_images(say: Say) -> dict[str, str]:
    """Return the image for each variable of deploy/compose/compose.yaml."""
    for recipe in (TEMPORAL, TEMPORAL_SERVER):
        make_recipe(recipe, say)
    tools = (TEMPORAL.path("temporal"), TEMPORAL_SERVER.path("temporal-sql-tool"))
    return {
        "POSTGRES_IMAGE": make_stand_in("postgresql", (STAND_INS / "postgresql-entrypoint",), say),
        "TEMPORAL_IMAGE": make_temporal_stand_in(say),
        "TEMPORAL_TOOLS_IMAGE": make_stand_in("temporal-tools", tools, say),
        "QUORATE_IMAGE": make_quorate_image(say),
    }


def make_temporal_stand_in(say: Say) -> str:
    """Build the server's image with the template of settings from Temporal's source, which reads the variables."""
    source = download_module(TEMPORAL_SERVER.modules[0], TEMPORAL_SERVER.version, find_go(say))
    files = (
        STAND_INS / "temporal-entrypoint",
        TEMPORAL_SERVER.path("temporal-server"),
        source / "config/dynamicconfig/docker.yaml",
    )
    with tempfile.TemporaryDirectory() as folder:
        template = Path(folder, "config_template.yaml")
        template.write_text(translate_template((source / "docker/config_template.yaml").read_text()))
        return make_stand_in("temporal", (*files, template), say)


def translate_template(text: str) -> str:
    """Rewrite a template for `dockerize`, which Temporal's image has, as one that the server fills in itself."""
    with_variables = re.sub(r"\.Env\.(\w+)", r'(env "\1")', text.replace("default .Env.", "or .Env."))
    return f"# enable-template\n{with_variables}"


def make_stand_in(part: str, files: Iterable[Path], say: Say) -> str:
    """Build stand_ins/PART.Dockerfile with these files, unless the engine has an image of the same sources."""
    dockerfile = STAND_INS / f"{part}.Dockerfile"
    sources = (dockerfile, *files)
    name = f"quorate-lab-{part}:{image.hash_image_sources(*(each.read_bytes() for each in sources))}"
    client = connect_engine(say)
    with lock_cache("image"):
        image.base_image(client, say)
    with lock_cache(f"stand-in-{part}"), tempfile.TemporaryDirectory() as folder:
        if not image.has_image(client, name):
            say(f"lab: building the image {name}")
            for each in sources:
                shutil.copy(each, folder)
            build_with_docker(name, Path(folder, dockerfile.name), Path(folder), image.BASE, say)
    return name


def build_with_docker(name: str, dockerfile: Path, context: Path, base: str, say: Say) -> None:
    """Build with the command that users type, and with the builder that needs no buildx."""
    argv = ["docker", "build", "--force-rm", "-f", str(dockerfile), "-t", name, "--build-arg", f"BASE_IMAGE={base}"]
    log = get_cache() / "logs" / f"{name.partition(':')[0]}.log"
    run_program([*argv, str(context)], log, say, env={"DOCKER_BUILDKIT": "0"})


def write_pip_settings(folder: Path) -> tuple[Path, Path]:
    """Write the index and the certificate authorities that pip uses on this machine, for pip in an image."""
    listed = subprocess.run(
        [sys.executable, "-m", "pip", "config", "list"], capture_output=True, text=True, check=True
    )
    lines = (line.partition("=") for line in listed.stdout.splitlines())
    # The environment wins over the files, and pip lists it first.
    settings = {key.rpartition(".")[2]: ast.literal_eval(value) for key, _, value in reversed(list(lines))}
    config, authorities = folder / "pip.conf", folder / "pip-authorities.crt"
    kept: dict[str, str] = {key: settings[key] for key in ("index-url", "trusted-host", "proxy") if key in settings}
    if bundle := settings.get("cert") or ssl.get_default_verify_paths().cafile:
        kept["cert"] = f"/etc/{authorities.name}"
    authorities.write_bytes(Path(bundle).read_bytes() if bundle else b"")
    config.write_text("[global]\n" + "".join(f"{key} = {value}\n" for key, value in kept.items()))
    return config, authorities
