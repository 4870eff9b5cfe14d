"""Programs in C, Go and Zig give the same output as a function and under stock Wasmtime."""

import os
import pathlib
import random
import subprocess
import tempfile

import wasmtime

import tools
from case import equal, put
from cluster import BUCKET
from functions import COMPILE_MAX_S, compiled
from harness import same
from transforms import install, through

SOURCES = pathlib.Path(__file__).with_name("wasi")
ARGUMENTS = ["b", "a"]


def modules(folder):
    cache = tools.cache_dir() or folder
    python = tools.c_compiler(tempfile.gettempdir())[0]
    zig_module = os.path.join(folder, "zig.wasm")
    go_module = os.path.join(folder, "go.wasm")

    zig = [python, "-m", "ziglang", "build-exe", "-target", "wasm32-wasi", "-OReleaseSmall", f"-femit-bin={zig_module}"]
    subprocess.run([*zig, SOURCES / "program.zig"], cwd=folder, check=True, timeout=COMPILE_MAX_S)

    go = [tools.go(tempfile.gettempdir()), "build", "-o", go_module]
    variables = {"GOOS": "wasip1", "GOARCH": "wasm", "GOCACHE": f"{cache}/go", "GOTOOLCHAIN": "local", "GOPROXY": "off"}
    subprocess.run([*go, SOURCES / "program.go"], env=os.environ | variables, check=True, timeout=COMPILE_MAX_S)

    return {"c": compiled(folder, str(SOURCES / "program.c")), "go": go_module, "zig": zig_module}


def under_wasmtime(module, content, folder):
    """Returns standard output and standard error."""
    stdin, stdout, stderr = (pathlib.Path(folder, name) for name in ("stdin", "stdout", "stderr"))
    stdin.write_bytes(content)

    wasi = wasmtime.WasiConfig()
    wasi.argv = ["function", *ARGUMENTS]
    wasi.env = [("VAULTAIRE_KEY", "a")]
    wasi.stdin_file = str(stdin)
    wasi.stdout_file = str(stdout)
    wasi.stderr_file = str(stderr)

    store = wasmtime.Store()
    store.set_wasi(wasi)
    linker = wasmtime.Linker(store.engine)
    linker.define_wasi()
    instance = linker.instantiate(store, wasmtime.Module.from_file(store.engine, module))
    try:
        instance.exports(store)["_start"](store)
    except wasmtime.ExitTrap as ended:
        equal(ended.code, 0, f"the exit code of {module}")

    return stdout.read_bytes(), stderr.read_bytes()


def languages(case):
    here = case.region("here")
    content = random.Random(1).randbytes(300_000)
    put(here, "a", content)

    for name, module in modules(case.folder).items():
        stdout, stderr = under_wasmtime(module, content, case.folder)
        equal((content.upper() in stdout, stderr), (True, b"done\n"), f"{name} under Wasmtime")

        install(here, name, module, "--time", "30s")
        s3 = through(here, "%2C".join([name, *ARGUMENTS]))
        same(s3.get_object(Bucket=BUCKET, Key="a")["Body"].read(), stdout, f"the result of {name}")
        same(s3.get_object(Bucket=BUCKET, Key="a", Range="bytes=9-")["Body"].read(), stdout[9:], f"a range of {name}")
