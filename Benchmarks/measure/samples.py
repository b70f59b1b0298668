"""Alternating runs, and statistics of their samples."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from statistics import median

Results = Sequence[Mapping[str, float]]


def in_turns(rounds: int, runs: Mapping[str, Callable[[], Mapping[str, float]]]) -> dict[str, Results]:
    """Makes each run once per round. Compared runs alternate, because a shared machine's speed varies."""
    samples = [{name: run() for name, run in runs.items()} for _ in range(rounds)]
    return {name: [sample[name] for sample in samples] for name in runs}


def middle(results: Results, field: str) -> float:
    return median(result[field] for result in results)


def ratios(ours: Results, theirs: Results, field: str) -> list[float]:
    """The ratio of a field in each pair of runs."""
    return [one[field] / other[field] for one, other in zip(ours, theirs)]


def spread(values: Sequence[float]) -> str:
    """The median and the range: 0.45 [0.36–0.52]."""
    return f"{median(values):,.2f} [{min(values):,.2f}–{max(values):,.2f}]"


def compared(runs: Mapping[str, Results], field: str, unit: str) -> dict[str, object]:
    """The cells of two kinds of runs, and of the first beside the second."""
    cells = {f"{name}, {unit}": f"{middle(results, field):,.2f}" for name, results in runs.items()}
    return {**cells, " / ".join(runs): spread(ratios(*runs.values(), field))}
