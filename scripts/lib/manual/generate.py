"""Writes or checks the generated pages of docs/reference. Run it through scripts/generate.sh."""

import argparse
import difflib
import sys

from alerts import alerts_page
from commands import CommandReference
from metrics import metrics_page
from pages import ROOT


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", help="generate this program's commands and options instead of metrics and alerts")
    parser.add_argument("--check", action="store_true", help="change nothing, and fail if a page is out of date")
    options = parser.parse_args()
    if options.program:
        reference = CommandReference(options.program)
        pages = {"commands.md": reference.commands_page(), "server-options.md": reference.server_options_page()}
        remedy = f"scripts/generate.sh commands {options.program}"
    else:
        pages = {"metrics.md": metrics_page(), "alerts.md": alerts_page()}
        remedy = "scripts/generate.sh"

    exit_code = 0
    for name, text in pages.items():
        file = ROOT / "docs/reference" / name
        if not options.check:
            file.write_text(text)
        elif (current := file.read_text()) != text:
            sys.stderr.writelines(difflib.unified_diff(current.splitlines(True), text.splitlines(True), n=0))
            print(f"error: {file.relative_to(ROOT)} is out of date; run {remedy}", file=sys.stderr)
            exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
