"""The real K3s, built once from its Go module and kept in the cache with the files that it needs.

The program is not the packed one of a release. Its process is named `k3s` and not `k3s-server`, nothing is unpacked
into `/var/lib/rancher/k3s/data`, and a script makes `k3s kubectl` work. runc and the shim of containerd are
Debian's. flannel's CNI plugin is a short script, because neither Debian nor the Go module proxy delivers it.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.binaries import ETCD, Recipe, download_module
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.errors import LabError
from deploy.lab.process import run_program
from deploy.lab.toolchain import ENVIRONMENT, find_go

if TYPE_CHECKING:
    from deploy.lab.process import Say

MODULE = "github.com/k3s-io/k3s"
RELEASE, ETCD_VERSION = "v1.35.1+k3s1", "3.6.7"
PROGRAM = Recipe("k3s", "1.35.1-0.20260211145931-c5b158798933", (("k3s", f"{MODULE}/cmd/server"),), (MODULE,), 900)
# A sandbox needs an API server as new as the kubelets. The packages of this one are compiled for K3s anyway.
API_SERVER = Recipe("kubernetes", "1.35.1-k3s1", (("kube-apiserver", "lab.quorate/k3s"),), (), 20)
# In the Kubernetes of K3s, the main package of the API server sets up the signals twice, and panics.
API_SERVER_MAIN = """package main

import (
    "os"

    "k8s.io/component-base/cli"
    "k8s.io/kubernetes/cmd/kube-apiserver/app"
)

func main() { os.Exit(cli.Run(app.NewAPIServerCommand(nil))) }
"""
# A release has these in its installer and in its program; a build from the module embeds no manifest.
SOURCE_FILES = ("k3s.service", "manifests/rolebindings.yaml")
TAGS = "ctrd netcgo osusergo providerless urfave_cli_no_docs sqlite_omit_load_extension no_cri_dockerd"
# Without inlining and without optimised C, the build takes less time.
BUILD_FLAGS = ("-mod=mod", "-p=2", "-trimpath", "-tags", TAGS, "-gcflags=all=-l -dwarf=false")
BUILD_ENVIRONMENT = {**ENVIRONMENT, "CGO_ENABLED": "1", "GOGC": "1000", "CGO_CFLAGS": "-O0"}


def make_k3s(say: Say) -> None:
    """Put K3s into the cache unless it is there; another process may be building it."""
    with lock_cache("build-k3s"):
        if not (missing := [recipe for recipe in (PROGRAM, API_SERVER) if not recipe.made]):
            return
        if not shutil.which("gcc"):
            raise LabError("K3s is built with cgo, and this machine has no gcc: apt-get install gcc libc6-dev")
        say(f"lab: building K3s {RELEASE} from its Go module, once (about 4,100 packages)")
        go = find_go(say)
        source = download_module(MODULE, PROGRAM.version, go)
        PROGRAM.folder.mkdir(parents=True, exist_ok=True)
        for name in SOURCE_FILES:
            shutil.copyfile(source / name, PROGRAM.path(Path(name).name))
        build_programs(missing, go, source, say)


def link_etcd_programs() -> None:
    """Link etcd and etcdutl beside the API server. K3s ships none of the three, so an inventory names this folder."""
    with lock_cache("build-k3s"):
        for name in ("etcd", "etcdutl"):
            if not API_SERVER.path(name).exists():
                os.link(ETCD["3.6"].path(name), API_SERVER.path(name))


def run_go(go: str, *words: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, **ENVIRONMENT}
    return subprocess.run([go, *words], capture_output=True, text=True, check=False, cwd=get_cache(), env=environment)


def build_programs(recipes: list[Recipe], go: str, source: Path, say: Say) -> None:
    """Build beside, then rename: a half-built program is never taken for a whole one."""
    work, log = get_cache() / "work" / PROGRAM.part, get_cache() / "logs" / f"k3s-{PROGRAM.version}.log"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    (work / "go.mod").write_text(format_go_mod((source / "go.mod").read_text()))
    (work / "main.go").write_text(API_SERVER_MAIN)
    ldflags = format_linker_flags(run_go(go, "env", "GOVERSION").stdout.strip())
    for recipe in recipes:
        ((name, package),) = recipe.programs
        with lock_cache("compiler"):
            argv = [go, "build", "-v", *BUILD_FLAGS, "-ldflags", ldflags, "-o", name, package]
            run_program(argv, log, say, cwd=work, env=BUILD_ENVIRONMENT)
        recipe.folder.mkdir(parents=True, exist_ok=True)
        (work / name).replace(recipe.path(name))
    shutil.rmtree(work)


def format_go_mod(upstream: str) -> str:
    """Format a module that requires K3s and repeats its replacements, without which it does not resolve."""
    replacements = re.findall(r"^replace \(.*?^\)", upstream, re.MULTILINE | re.DOTALL)
    return "\n".join(["module lab.quorate/k3s", "go 1.27", f"require {MODULE} v{PROGRAM.version}", *replacements, ""])


def format_linker_flags(go_version: str) -> str:
    """Tell K3s and Kubernetes their versions. K3s does not start if it expects another Go than its own."""
    major, minor, _ = RELEASE.removeprefix("v").split(".")
    kubernetes = {"gitVersion": RELEASE, "gitMajor": major, "gitMinor": minor, "gitTreeState": "clean"}
    values = {f"{MODULE}/pkg/version.Version": RELEASE, f"{MODULE}/pkg/version.UpstreamGolang": go_version}
    for package in ("k8s.io/component-base/version", "k8s.io/client-go/pkg/version"):
        values |= {f"{package}.{name}": value for name, value in kubernetes.items()}
    return " ".join(["-s -w", *(f"-X {name}={value}" for name, value in values.items())])
