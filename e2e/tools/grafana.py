"""What Grafana would ask of Prometheus for a panel, and what it would show. `@grafana/data` computes both."""

import colorsys
import json
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]
SCREEN_PIXELS = 1920
COLUMNS = 24


@dataclass(frozen=True)
class Timing:
    """Seconds of a query's step, which is also `$__interval`, and of `$__rate_interval`."""

    step: float
    rate_interval: float

    def variables(self) -> dict[str, str]:
        return {"__interval": f"{self.step * 1000:.0f}ms", "__rate_interval": f"{self.rate_interval * 1000:.0f}ms"}


@dataclass(frozen=True)
class Cell:
    text: str
    color: str
    """`#rrggbb` or `#rrggbbaa`."""

    @property
    def hue(self) -> str:
        """The colour in a word."""
        red, green, blue, alpha = (part / 255 for part in bytes.fromhex(self.color[1:].ljust(8, "f")))
        angle, saturation, _ = colorsys.rgb_to_hsv(red, green, blue)
        if alpha == 0:
            return "none"
        if saturation < 0.05:
            return "grey"
        ends = {"red": 15, "yellow": 70, "green": 170, "blue": 260, "purple": 330}
        return next((name for name, end in ends.items() if angle * 360 < end), "red")


class Grafana:
    """Its process ends when this one does, with its input."""

    def __init__(self) -> None:
        self.answers: dict[str, str] = {}
        here = Path(__file__).parent
        self.node = subprocess.Popen([here / "node.sh", here / "grafana.cjs"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, **question: object) -> Any:
        assert self.node.stdin and self.node.stdout
        line = json.dumps(question)
        if line not in self.answers:
            print(line, file=self.node.stdin, flush=True)
            self.answers[line] = self.node.stdout.readline()
        assert self.answers[line], "grafana.cjs has ended; its error is above"
        return json.loads(self.answers[line])

    def timing(self, panel: Json, target: Json, source_interval: str, seconds: float) -> Timing:
        """Of a range of `seconds`, where the data source's "Scrape interval" is `source_interval`.

        The browser takes the panel's least interval, else the source's (SceneQueryRunner of @grafana/scenes). The server
        takes the query's, else the browser's; to it the query's is also the time between scrapes (pkg/promlib/models/query.go).
        """
        pixels = SCREEN_PIXELS * panel["gridPos"]["w"] // COLUMNS
        in_browser = self.ask(ask="interval", seconds=seconds, pixels=pixels, least=panel.get("interval", source_interval))
        step = self.ask(ask="interval", seconds=seconds, pixels=pixels, least=target.get("interval", f"{in_browser}s"))
        scrape = self.ask(ask="interval", seconds=0, pixels=1, least=target.get("interval", source_interval))
        return Timing(step, max(in_browser + scrape, 4 * scrape))

    def show(self, panel: Json, columns: Json, theme: str = "dark") -> dict[str, list[Cell]]:
        """Runs the panel's transformations and field settings on a table."""
        shown = self.ask(ask="show", panel=panel, columns=columns, theme=theme)
        return {name: [Cell(**cell) for cell in cells] for name, cells in shown.items()}
