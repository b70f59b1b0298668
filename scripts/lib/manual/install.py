"""Copies the manual and the files that it links to into a package. Usage: install.py DIRECTORY

Files keep their paths, so links and the page names in messages still work. Links to source code and to directories
become plain text.
"""

import re
import shutil
import sys
from pathlib import Path

from links import destination, files, relative_links
from pages import ROOT

SHIPPED_FOLDERS = ("docs", "examples", "packaging", "proto", "shardmaps")


def is_shipped(file: Path) -> bool:
    return file.is_file() and (file.suffix == ".md" or file.relative_to(ROOT).parts[0] in SHIPPED_FOLDERS)


def install(directory: Path) -> None:
    queue = [ROOT / "README.md", ROOT / "CHANGELOG.md", *files(ROOT / "docs")]
    for file in queue:
        copy = directory / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix != ".md":
            shutil.copyfile(file, copy)
            continue
        text = file.read_text()
        for _, link in relative_links(file):
            target = destination(file, link)
            if not is_shipped(target):
                text = re.sub(rf"\[([^][]*)\]\({re.escape(link)}\)", r"\1", text)
            elif target not in queue:
                queue.append(target)
        copy.write_text(text)


if __name__ == "__main__":
    install(Path(sys.argv[1]))
