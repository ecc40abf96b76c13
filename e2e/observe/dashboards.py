"""Checks dashboards against the Prometheus of the testnet in tests/scenarios/observe.rs, after its experiment:

    dashboards.py FOLDER PROMETHEUS

Grafana's SDK reads each file. Every query must return data, in the unit of its panel.
"""

import json
import math
import re
import sys
import time
import urllib.parse
import urllib.request
from pathlib import Path

from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard

FOLDER, PROMETHEUS = sys.argv[1:]
# What the scenario configures, as bounds of a panel's median. A name can claim a unit; these show it.
KNOWN = {
    "Block interval": (0.15, 2),
    "Block propagation": (0.02, 2),
    "From submit to final": (0.05, 30),
    "Latency, configured": (0.04, 0.04),
    "Latency, measured": (0.035, 0.06),
    "Rate, configured": (1.25e6, 1.25e6),
    "Rate, measured": (1e6, 1.5e6),
    "Transfers": (1, 100),
    "CPU, of one core": (0.0005, 1),
    "Memory": (5e6, 5e8),
    "Uptime": (1, 300),
    "Nodes up": (4, 4),
    "Forks": (0, 0),
}


def ask(path, **parameters):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"{PROMETHEUS}api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=30) as answer:
        return json.load(answer)["data"]


def filled(query, variables):
    return re.sub(r"\$(\w+)", lambda name: variables[name[1]], query)


def default_variables(dashboard):
    variables = {"__rate_interval": "4s"}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.+), (\w+)\)", filled(variable["query"], variables)).groups()
            values = ask(f"label/{label}/values", **{"match[]": selector})
            assert values or label == "namespace", variable
            variables[variable["name"]] = variable.get("allValue") or values[0]
    return variables


def run(query, legend, variables):
    """The values of each series with any."""
    now = time.time()
    found = ask("query_range", query=filled(query, variables), start=now - 300, end=now, step=0.5)["result"]
    for label in re.findall(r"{{(\w+)}}", legend):
        assert all(label in series["metric"] for series in found), f"{query} has no label {label}"
    values = [[float(value) for _, value in series["values"] if math.isfinite(float(value))] for series in found]
    assert any(values), f"no data: {query}"
    return list(filter(None, values))


def unit_of(query):
    """Grafana's name of the unit that follows from the metric's name and what the query does with it."""
    metric = re.search(r"(netsplit|process)_\w+", query)[0]
    base = re.sub(r"_(total|sum|bucket)$", "", metric)
    if metric.endswith("_total") and "rate(" in query:
        units, other = {"_seconds": "percentunit", "_bytes": "Bps", "_packets": "pps"}, "cps"
    else:
        units, other = {"_seconds": "s", "_bytes": "bytes", "_bytes_per_second": "Bps", "_ratio": "percentunit"}, "none"
    return next((unit for suffix, unit in units.items() if base.endswith(suffix)), other)


def assert_kept(ours, theirs, path):
    """The SDK drops keys that Grafana does not know."""
    if isinstance(ours, (dict, list)):
        for key, value in ours.items() if isinstance(ours, dict) else enumerate(ours):
            # An annotation's other keys belong to its data source; the SDK has no model of them.
            if value is not None and key not in ("step", "titleFormat", "tagKeys"):
                assert isinstance(theirs, list) or key in theirs, f"Grafana does not know {path}.{key}"
                assert_kept(value, theirs[key], f"{path}.{key}")
    else:
        assert ours == theirs, path


def check(file):
    dashboard = json.loads(file.read_text())
    assert_kept(dashboard, json.loads(JSONEncoder().encode(Dashboard.from_json(dashboard))), file.stem)
    variables = default_variables(dashboard)
    for annotation in dashboard["annotations"]["list"]:
        run(annotation["expr"], annotation["titleFormat"], variables)
    for panel in dashboard["panels"]:
        title, unit, series = panel["title"], panel["fieldConfig"]["defaults"]["unit"], []
        for target in panel["targets"]:
            assert unit_of(target["expr"]) == unit, f"{title} says {unit}: {target['expr']}"
            series += run(target["expr"], target["legendFormat"], variables)
        values = sorted(sum(series, []))
        median, (least, most) = values[len(values) // 2], KNOWN.get(title, (0, 1 if unit == "percentunit" else math.inf))
        print(f"{file.stem:<11}{title:<32}{len(series):>3} series, median {median:.4g} {unit}")
        assert least <= median <= most, f"{title}: {median} is not within {least} and {most}"
    return [panel["title"] for panel in dashboard["panels"]]


register_default_plugins()
titles = {title for file in sorted(Path(FOLDER).glob("*.json")) for title in check(file)}
assert titles >= KNOWN.keys(), KNOWN.keys() - titles
# The tests of the alerts make their series up.
for rule in ask("rules")["groups"][0]["rules"]:
    assert rule["health"] == "ok", rule
    for name in re.findall(r"netsplit_\w+", rule["query"]):
        run(name, "", {})
