"""Draws curves and bars as SVG."""

from __future__ import annotations

import math
from collections.abc import Mapping
from html import escape
from typing import NamedTuple

Points = list[tuple[float, float]]
LEFT, RIGHT, TOP, BOTTOM = 70, 610, 70, 300
COLOURS = ["#1f6fb4", "#c8442b", "#8fbbe0", "#eba596"]


def text(x: float, y: float, anchor: str, words: str, colour: str = "black") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{colour}">{escape(words)}</text>'


def line(x1: float, y1: float, x2: float, y2: float, style: str) -> str:
    return f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" {style}/>'


def draw(title: str, series: Mapping[str, Points], events: Mapping[str, float]) -> str:
    """Values over seconds, on a logarithmic axis of whole decades, with a mark for each event."""
    last = max(x for points in series.values() for x, _ in points)
    ys = [y for points in series.values() for _, y in points if y > 0]
    low, high = math.floor(math.log10(min(ys))), math.floor(math.log10(max(ys))) + 1

    def across(x: float) -> float:
        return LEFT + x / last * (RIGHT - LEFT)

    def up(y: float) -> float:
        return BOTTOM - (math.log10(max(y, 10**low)) - low) / (high - low) * (BOTTOM - TOP)

    drawn = [text(LEFT, 20, "start", title)]
    for power in range(low, high + 1):
        drawn += [line(LEFT, up(10**power), RIGHT, up(10**power), 'stroke="#ddd"')]
        drawn += [text(LEFT - 8, up(10**power) + 4, "end", f"{10**power:,.9g}")]
    for x in range(0, int(last) + 1, max(1, round(last / 10))):
        drawn += [text(across(x), BOTTOM + 18, "middle", f"{x:,.0f}")]
    for (name, points), colour in zip(series.items(), COLOURS):
        places = " ".join(f"{across(x):.1f},{up(y):.1f}" for x, y in points)
        drawn += [f'<polyline points="{places}" fill="none" stroke="{colour}" stroke-width="1.5"/>']
        drawn += [text(LEFT + 110 * COLOURS.index(colour), 40, "start", name, colour)]
    for place, (event, second) in enumerate(events.items()):
        drawn += [line(across(second), TOP, across(second), BOTTOM, 'stroke="#555" stroke-dasharray="4 3"')]
        # The first of two labels stands before its line, so the labels of close events do not overlap.
        offset, anchor = (-4, "end") if place == 0 and len(events) > 1 else (4, "start")
        drawn += [text(across(second) + offset, TOP - 8, anchor, event, "#555")]
    return document(drawn, 330)


class Bar(NamedTuple):
    label: str
    value: float
    caption: str


def panels(title: str, groups: Mapping[str, list[Bar]], notes: list[str]) -> str:
    """Groups of bars under headings. The bars of a group share one linear scale from zero, and ShardKV's are blue."""
    left, width, top = 225, 200, 30
    drawn = [f'<g font-size="14">{text(12, 22, "start", title)}</g>']
    for heading, bars in groups.items():
        drawn += [f'<g font-weight="bold">{text(12, top + 22, "start", heading)}</g>']
        top += 30
        if not bars:
            drawn += [text(12, top + 12, "start", "not measured", "#555")]
            top += 18
            continue
        scale = width / (max(bar.value for bar in bars) or 1)
        drawn += [line(left, top - 2, left, top + 18 * len(bars) - 1, 'stroke="#888"')]
        for bar in bars:
            colour, length = COLOURS[0] if bar.label.startswith("ShardKV") else "#a6a6a6", scale * bar.value
            drawn += [text(12, top + 12, "start", bar.label)]
            drawn += [f'<rect x="{left}" y="{top}" width="{length:.1f}" height="15" fill="{colour}"/>']
            drawn += [text(left + length + 6, top + 12, "start", bar.caption)]
            top += 18
    for note in notes:
        drawn += [f'<g font-size="11">{text(12, top + 22, "start", note, "#555")}</g>']
        top += 15
    return document(drawn, top + 19)


def document(drawn: list[str], height: int) -> str:
    style = f'viewBox="0 0 640 {height}" font-family="sans-serif" font-size="12"'
    background = f'<rect width="640" height="{height}" fill="white"/>'
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" {style}>', background, *drawn, "</svg>\n"])
