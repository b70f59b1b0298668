"""The dependencies between the package's modules."""

import ast
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

PACKAGE = Path(__file__).parents[1] / "src" / "shardkv"
MODULES = {f"shardkv.{path.stem}".removesuffix(".__init__"): path for path in PACKAGE.glob("*.py")}


def imported_modules(path: Path) -> set[str]:
    """Returns all modules that a file imports, even inside a function or only for type checking."""
    modules: set[str] = set()
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            modules.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            source = resolve_name("." * node.level + (node.module or ""), "shardkv")
            for alias in node.names:
                submodule = f"{source}.{alias.name}"
                modules.add(submodule if submodule in MODULES else source)
    return modules


def test_modules_have_no_import_cycle() -> None:
    graph = {name: imported_modules(path) for name, path in MODULES.items()}
    assert {"shardkv.view_search", "shardkv.forks"} <= graph["shardkv.links"]
    TopologicalSorter(graph).prepare()  # Raises a CycleError that lists the modules of a cycle.
