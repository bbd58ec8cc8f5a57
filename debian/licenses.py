"""Collects the licences of the package's libraries: `licenses.py SITE_PACKAGES TARGET`. Fails if a library has none."""

import re
import shutil
import sys
from importlib.metadata import Distribution, distributions
from itertools import takewhile
from pathlib import Path

LICENSE_NAME = re.compile(r"(?i)licen[cs]e|copying|notice|authors")
IN_A_HEADER = {"ply": "ply/lex.py"}
"""These libraries have their licence only in the first comment of a file."""


def copy_licenses(library: Distribution, target: Path) -> None:
    files = [file for file in library.files or () if LICENSE_NAME.search(str(file)) and file.locate().is_file()]
    for file in files:
        if file.suffix != ".py":
            (target / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file.locate(), target / file)
    if source := IN_A_HEADER.get(library.name):
        lines = Path(library.locate_file(source)).read_text(encoding="utf-8").splitlines(keepends=True)
        target.mkdir(parents=True, exist_ok=True)
        (target / "LICENSE").write_text("".join(takewhile(lambda line: line.startswith("#"), lines)), encoding="utf-8")
    if not target.exists():
        sys.exit(f"{library.name} {library.version} has no licence file: find its licence, and add it to IN_A_HEADER")


def license_name(library: Distribution) -> str:
    metadata = library.metadata
    classifiers = [each.split(" :: ")[-1] for each in metadata.get_all("Classifier", []) if each.startswith("License")]
    text = metadata.get("License-Expression") or ", ".join(classifiers) or metadata.get("License") or "see its files"
    return text.splitlines()[0]


def main(site_packages: str, directory: str) -> None:
    lines = []
    for library in sorted(distributions(path=[site_packages]), key=lambda each: each.name.lower()):
        copy_licenses(library, Path(directory, library.name))
        lines.append(f"{library.name} {library.version}: {license_name(library)}\n")
    Path(directory, "INDEX").write_text("".join(lines), encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
