"""Puts the Python that runs this script into the package (docs/internals/package.md, "Python").

`interpreter.py copy PREFIX LICENSES` copies the interpreter, its standard library, and the shared libraries that came
with them. `interpreter.py check ORIGINAL_PREFIX` must then be run by the copy. It fails unless the copy can load all
of the product without its original.
"""

import json
import pkgutil
import re
import shutil
import subprocess
import sys
import sysconfig
from importlib import import_module
from pathlib import Path

REMEDY = "Build the package with the Python from conda-forge: see 'Python' in docs/platforms.md."

UNUSED = (
    *("__pycache__", "site-packages", "config-*", "EXTERNALLY-MANAGED", "ensurepip", "venv", "pydoc_data"),
    *("test", "_test*", "_ctypes_test*", "xx*", "_xx*"),
    *("idlelib", "tkinter", "_tkinter*", "turtle*"),
    *("curses", "_curses*", "readline*", "dbm", "_dbm*", "_gdbm*", "sqlite3", "_sqlite3*"),
)
"""The parts of the standard library that neither a node nor a command needs."""

OPTIONAL_MODULES = ("bz2", "ctypes", "lzma", "ssl", "zlib")
"""Python's own build goes on without these modules if their headers are missing, but the package must have them."""

WITH_OTHER_LIBRARIES = ("iotdb_cluster.demo.plot", "iotdb_cluster.examples.iotdb_schema")
"""The modules of the product that import a library which the package does not have."""

PREFIX = Path(sys.base_prefix).resolve()
STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib")).resolve()
SYSTEM_LIBRARIES = (Path("/lib"), Path("/usr/lib"))


def copy(target: Path, licenses: Path) -> None:
    executable = Path(sys.executable).resolve()
    standard_library = target / "lib" / STANDARD_LIBRARY.name
    shutil.copytree(STANDARD_LIBRARY, standard_library, ignore=shutil.ignore_patterns(*UNUSED), dirs_exist_ok=True)
    (target / "bin").mkdir()
    shutil.copy(executable, target / "bin/python")
    # This file keeps the packages in a user's home directory out.
    (target / "pyvenv.cfg").write_text("include-system-site-packages = false\n", encoding="utf-8")

    (licenses / "Python").mkdir(parents=True)
    shutil.copyfile(STANDARD_LIBRARY / "LICENSE.txt", licenses / "Python/LICENSE.txt")
    index = {f"Python {sys.version.split()[0]}: Python-2.0\n"}
    extensions = [STANDARD_LIBRARY / "lib-dynload" / file.name for file in standard_library.glob("lib-dynload/*.so")]
    for library in own_libraries_of([executable, *extensions]):
        shutil.copyfile(library, target / "lib" / library.name)
        if not library.name.startswith("libpython"):
            index.add(copy_licenses_of(library, licenses))
    with (licenses / "INDEX").open("a", encoding="utf-8") as file:
        file.writelines(sorted(index))


def own_libraries_of(programs: list[Path]) -> set[Path]:
    """Return the shared libraries that these programs load, except those of the distribution."""
    listing = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=True).stdout
    loaded = (Path(path) for path in re.findall(r"=> (/.+) \(0x", listing))
    libraries = {path.parent.resolve() / path.name for path in loaded}
    return {library for library in libraries if not is_of_distribution(library)}


def is_of_distribution(file: Path) -> bool:
    return any(file.is_relative_to(directory) for directory in SYSTEM_LIBRARIES)


def copy_licenses_of(library: Path, licenses: Path) -> str:
    """Copy the licences of the conda package that has installed a shared library, and return its line for the index."""
    for record in PREFIX.glob("conda-meta/*.json"):
        package = json.loads(record.read_text(encoding="utf-8"))
        texts = Path(package["extracted_package_dir"], "info/licenses")
        if any(PREFIX / file == library for file in package["files"]) and texts.is_dir():
            shutil.copytree(texts, licenses / package["name"], dirs_exist_ok=True)
            return f"{package['name']} {package['version']}: {package['license']}\n"
    sys.exit(f"The licence of {library} is in no package that conda has downloaded. {REMEDY}")


def check(original: Path) -> None:
    extensions = [module.name for module in pkgutil.iter_modules([str(STANDARD_LIBRARY / "lib-dynload")])]
    try:
        product = pkgutil.walk_packages(import_module("iotdb_cluster").__path__, "iotdb_cluster.")
        own = [module.name for module in product if module.name not in WITH_OTHER_LIBRARIES]
        for name in (*OPTIONAL_MODULES, *extensions, *own):
            import_module(name)
    except ImportError as error:
        sys.exit(f"The copy of the Python in {original} is not complete: {error}. {REMEDY}")

    copied = Path(sys.executable).parents[1].resolve()
    mapped = re.findall(r" (/.+\.so[.\d]*)$", Path("/proc/self/maps").read_text(encoding="utf-8"), re.MULTILINE)
    borrowed = {file for file in map(Path, mapped) if file.is_relative_to(original) and not is_of_distribution(file)}
    for path in sorted({*borrowed, *map(Path, sys.path)}):
        if not path.resolve().is_relative_to(copied):
            sys.exit(f"The Python in {original} cannot be moved: its copy still uses {path}. {REMEDY}")


if __name__ == "__main__":
    {"copy": copy, "check": check}[sys.argv[1]](*(Path(argument).resolve() for argument in sys.argv[2:]))
