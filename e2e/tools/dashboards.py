"""Checks dashboards against the Prometheus of the testnet in tests/scenarios/extended/dashboards.rs, after its experiment:

    dashboards.py FOLDER PROMETHEUS SCRAPE_SECONDS

Grafana's SDK reads each file. Every query must return data at the step that Grafana would use, in the unit of its panel.
The split must show, and the heat maps must have the right colours before it and during it.
"""

import json
import math
import re
import sys
import time
import urllib.parse
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from grafana import COLUMNS, Cell, Grafana, Json, Timing
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard, VariableSort

FOLDER, PROMETHEUS = sys.argv[1:3]
SCRAPE_SECONDS = int(sys.argv[3])
# What the scenario configures, as bounds of a panel's median. A name can claim a unit; these show it.
KNOWN = {
    "Block interval": (0.15, 2),
    "Block propagation": (0.02, 2),
    "Time to finality": (0.05, 30),
    "Latency, configured": (0.2, 0.2),
    "Latency, measured": (0.175, 0.3),
    "Rate, configured": (10e6, 10e6),
    "Rate, measured": (8e6, 12e6),
    "Transfers": (1, 100),
    "CPU, of one core": (0.0005, 1),
    "Memory": (5e6, 5e8),
    "Uptime": (1, 300),
    "Nodes up": (4, 4),
    "Forks": (0, 0),
}
NODES = [f"validator-{number}" for number in range(4)]
# A data source's "Scrape interval": kube-prometheus-stack's, Grafana's default, and that of the chart `prometheus`.
SOURCE_INTERVALS = ["30s", "15s", "1m"]
SHOWN_SECONDS = 300
DAY = 86_400
# Each range ends here, however long the checks take.
NOW = time.time()
GRAFANA = Grafana()


@dataclass(frozen=True)
class Series:
    labels: dict[str, str]
    values: dict[float, float]
    """By Unix time."""


def ask(path: str, **parameters: object) -> Any:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"{PROMETHEUS}api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=30) as answer:
        return json.load(answer)["data"]


def filled(query: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$(\w+)", lambda name: variables[name[1]], query)


def default_variables(dashboard: Json) -> dict[str, str]:
    variables: dict[str, str] = {}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            query = re.fullmatch(r"label_values\((.+), (\w+)\)", filled(variable["query"], variables))
            assert query, variable
            values = ask(f"label/{query[2]}/values", **{"match[]": query[1]})
            assert values or query[2] == "namespace", variable
            variables[variable["name"]] = variable.get("allValue") or next(iter(values), "")
    return variables


def run(query: str, variables: dict[str, str], timing: Timing, seconds: float = SHOWN_SECONDS) -> list[Series]:
    """The series that have values. As in Grafana, points lie at multiples of the step; the last is the next to come."""
    end = math.ceil(NOW / timing.step) * timing.step
    found = ask("query_range", query=filled(query, variables | timing.variables()), start=end - seconds, end=end, step=timing.step)
    series = [Series(one["metric"], {at: float(value) for at, value in one["values"] if math.isfinite(float(value))}) for one in found["result"]]
    assert any(one.values for one in series), f"no data at {timing}: {query}"
    return [one for one in series if one.values]


def legends(form: str, series: list[Series]) -> list[str]:
    for label in re.findall(r"{{(\w+)}}", form):
        assert all(label in one.labels for one in series), f"{series[0].labels} has no label {label}"
    return [re.sub(r"{{(\w+)}}", r"{\1}", form).format_map(one.labels) for one in series]


def unit_of(query: str) -> str:
    """Grafana's name of the unit that follows from the last metric's name and what the query does with it."""
    metric = re.findall(r"(?:netsplit|process)_\w+", query)[-1].replace("_count", "_sum")
    base = re.sub(r"_(total|sum|bucket)$", "", metric)
    if metric.endswith("_total") and "rate(" in query:
        units, other = {"_seconds": "percentunit", "_bytes": "Bps", "_packets": "pps"}, "cps"
    else:
        rate = "bps" if query.endswith("* 8") else "Bps"
        units, other = {"_seconds": "s", "_bytes": "bytes", "_bytes_per_second": rate, "_ratio": "percentunit"}, "none"
    return next((unit for suffix, unit in units.items() if base.endswith(suffix)), other)


def assert_kept(ours: Any, theirs: Any, path: str) -> None:
    """The SDK drops keys that Grafana does not know."""
    if isinstance(ours, (dict, list)):
        for key, value in ours.items() if isinstance(ours, dict) else enumerate(ours):
            # An annotation's other keys belong to its data source; the SDK has no model of them.
            if value is not None and key not in ("step", "titleFormat", "tagKeys"):
                assert isinstance(theirs, list) or key in theirs, f"Grafana does not know {path}.{key}"
                assert_kept(value, theirs[key], f"{path}.{key}")
    else:
        assert ours == theirs, path


def timing_of(panel: Json, target: Json) -> Timing:
    """A fault that lasts three scrapes must get three points, and rates must follow it, whatever the data source says."""
    timings = [GRAFANA.timing(panel, target, interval, SHOWN_SECONDS) for interval in SOURCE_INTERVALS]
    for timing in timings:
        assert timing.step <= SCRAPE_SECONDS, f"{panel['title']}: {timing}"
        assert "$__rate_interval" not in target["expr"] or timing.rate_interval == 4 * SCRAPE_SECONDS, f"{panel['title']}: {timing}"
    return timings[0]


def check_faults(panel: Json, target: Json, variables: dict[str, str]) -> None:
    """The split is marked when a day is shown, too, where it lies between two points."""
    for timing, seconds in [(timing_of(panel, target), SHOWN_SECONDS), (GRAFANA.timing(panel, target, SOURCE_INTERVALS[0], DAY), DAY)]:
        marks = legends(target["legendFormat"], run(target["expr"], variables, timing, seconds))
        assert len(marks) == 1, marks


def heat_map(panel: Json, series: list[Series], at: float, theme: str) -> dict[tuple[str, str], Cell]:
    """Its cells at one time, by sender and receiver."""
    rows = [one for one in reversed(series) if at in one.values]
    table = {end: [one.labels[end] for one in rows] for end in ("from", "to")}
    shown = GRAFANA.show(panel, {"Time": [at] * len(rows), **table, "Value": [one.values[at] for one in rows]}, theme)
    senders = [cell.text for cell in shown.pop("from\\to")]
    assert senders == sorted(set(table["from"])) and list(shown) == sorted(set(table["to"])), f"{panel['title']}: {shown}"
    return {(sender, receiver): cell for receiver, cells in shown.items() for sender, cell in zip(senders, cells)}


def check_colours(panel: Json, series: list[Series], cuts: dict[float, float]) -> None:
    """`cuts` is the number of cut links at each time."""
    title = panel["title"]
    is_amount = title.startswith(("Latency", "Rate"))
    # A busy machine may lose probes, and put links off their configuration.
    healthy = {"blue", "grey"} if is_amount else {"green"} if title in ("Cut", "Loss, configured") else None
    for count in (0, 8):
        times = [at for at, cut in cuts.items() if cut == count]
        assert times, f"at no time were {count} links cut: {cuts}"
        fullest = max(times, key=lambda at: sum(at in one.values for one in series))
        for theme in ("dark", "light"):
            for (sender, receiver), cell in heat_map(panel, series, fullest, theme).items():
                where = f"{title}, {count} links cut, {sender} to {receiver}: {cell} is {cell.hue}"
                if count and NODES.index(sender) // 2 != NODES.index(receiver) // 2:
                    assert cell.hue == "red" and cell.text == "cut", where
                elif sender == receiver or not cell.text:
                    assert cell.hue == "none", where
                else:
                    assert cell.text != "cut" and (healthy is None or cell.hue in healthy), where
                    assert title != "Rate, configured" or cell.text == "10 Mb/s", where


def check_scales(panels: dict[str, Json]) -> None:
    """A value has one colour in a pair of maps, whatever else they hold. A few cut links among many are not green."""

    def cell(title: str, value: float, beside: float) -> Cell:
        return GRAFANA.show(panels[title], {"from": ["a", "b"], "to": ["b", "a"], "Value": [value, beside]})["b"][0]

    for name, value in {"Latency": 0.02, "Loss": 0.01, "Rate": 10e6}.items():
        assert cell(f"{name}, configured", value, value) == cell(f"{name}, measured", value, 10 * value), name
        assert cell(f"{name}, measured", value, value).color != cell(f"{name}, measured", 10 * value, value).color, name
    for title in ("Cut", "Not as configured"):
        assert cell(title, 1 / 4032, 0).hue != "green", title


def check_variables(dashboards: list[Json]) -> None:
    """Links between dashboards pass each value on by its variable's name, also one that the other cannot take."""
    by_name: dict[str, Json] = {}
    for variable in (variable for dashboard in dashboards for variable in dashboard["templating"]["list"]):
        assert by_name.setdefault(variable["name"], variable) == variable, f"dashboards differ in ${variable['name']}"
        assert variable["type"] != "query" or variable["sort"] == VariableSort.NATURAL_ASC, variable
    assert not by_name["namespace"].get("includeAll"), "testnets of one name in two namespaces would be added up"
    assert by_name["datasource"]["current"]["value"] == "default"


def check_panel(panel: Json, variables: dict[str, str], cuts: dict[float, float]) -> None:
    title = panel["title"]
    unit = panel["fieldConfig"]["defaults"]["unit"]
    series: list[Series] = []
    names: list[str] = []
    for target in panel["targets"]:
        assert unit_of(target["expr"]) == unit, f"{title} says {unit}: {target['expr']}"
        # An instant query is tried at each time at which Grafana could have asked it.
        found = run(target["expr"], variables, timing_of(panel, target))
        series += found
        names += legends(target["legendFormat"], found)
        if title in ("Faults", "Proven"):
            check_faults(panel, target, variables)
    values = sorted(value for one in series for value in one.values.values())
    if panel["type"] == "table":
        check_colours(panel, series, cuts)
        # Below zero is the mark of a cut.
        values = [value for value in values if value >= 0]
    else:
        assert len(set(names)) == len(names), f"{title} has lines of one name: {names}"
    median = values[len(values) // 2]
    least, most = KNOWN.get(title, (0, 1 if unit == "percentunit" else math.inf))
    print(f"  {title:<32}{len(series):>3} series, median {median:.4g} {unit}")
    assert least <= median <= most, f"{title}: {median} is not within {least} and {most}"


def check(dashboard: Json, cuts: dict[float, float]) -> None:
    print(dashboard["title"])
    assert_kept(dashboard, json.loads(JSONEncoder().encode(Dashboard.from_json(dashboard))), dashboard["uid"])
    variables = default_variables(dashboard)
    for annotation in dashboard["annotations"]["list"]:
        target = {"expr": annotation["expr"], "interval": annotation["step"], "legendFormat": annotation["titleFormat"]}
        check_faults({"title": "annotation", "gridPos": {"w": COLUMNS}}, target, variables)
    for panel in dashboard["panels"]:
        check_panel(panel, variables, cuts)


def main() -> None:
    register_default_plugins()
    dashboards = [json.loads(file.read_text()) for file in sorted(Path(FOLDER).glob("*.json"))]
    panels = {panel["title"]: panel for dashboard in dashboards for panel in dashboard["panels"]}
    assert panels.keys() >= KNOWN.keys(), KNOWN.keys() - panels.keys()
    each_scrape = Timing(SCRAPE_SECONDS, 4 * SCRAPE_SECONDS)
    cuts = run("sum(netsplit_link_cut_ratio)", {}, each_scrape)[0].values
    # A scrape that is under way may still change the newest points.
    cuts = {at: cut for at, cut in cuts.items() if at < NOW - SCRAPE_SECONDS}
    for dashboard in dashboards:
        check(dashboard, cuts)
    check_variables(dashboards)
    check_scales(panels)
    # The tests of the alerts make their series up.
    for rule in ask("rules")["groups"][0]["rules"]:
        assert rule["health"] == "ok", rule
        for name in re.findall(r"netsplit_\w+", rule["query"]):
            run(name, {}, each_scrape)


main()
