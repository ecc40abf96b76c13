#!/usr/bin/env python3
"""Writes charts/netsplit/dashboards/*.json; --check only compares them.

A panel is one entry of DASHBOARDS: its title, its unit, and a query for each legend. In a query, `{T}` selects the
chosen testnet and `{N}` its chosen nodes. Panels fill rows of 24 columns from left to right.
"""

import json
import sys
from pathlib import Path

FOLDER = Path(__file__).resolve().parent.parent / "charts/netsplit/dashboards"
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
# On one machine series have no namespace: the variable is empty, which matches them.
TESTNET = 'namespace=~"$namespace", testnet="$testnet"'
# The time between scrapes; the chart and `netsplit up --observe` put theirs in its place. Without it Grafana goes by the data
# source's, often 30 s. A query's sets its step, and `$__rate_interval` needs the panel's as well.
INTERVAL = "5s"
# In a heat map, the value of a link that is cut.
CUT = -1
NATURAL_ORDER = 7


def expand(query):
    return query.replace("{N}", '{T, node=~"$node"}').replace("{T", "{" + TESTNET)


def rate(series, by=""):
    return f"sum by ({by}) (rate({series}[$__rate_interval]))".replace(" by () ", "")


def mean(histogram, by="node"):
    return f"{rate(histogram + '_sum{N}', by)} / {rate(histogram + '_count{N}', by)}"


def quantiles(buckets):
    return {f"p{share}": f"histogram_quantile({share / 100}, {rate(buckets, 'le')})" for share in (50, 90, 99)}


def ever(series: str, by: str) -> str:
    """Also what came and went between two points, as a short fault does in a long range of time."""
    return f"max by ({by}) ({series} or max_over_time({series}[$__interval]))"


def panel(kind, title, unit, queries, size, field=(), target=(), **rest):
    targets = [
        {"refId": chr(ord("A") + place), "datasource": SOURCE, "expr": expand(query), "legendFormat": legend, "interval": INTERVAL, **dict(target)}
        for place, (legend, query) in enumerate(queries.items())
    ]
    config = {"defaults": {"unit": unit, **dict(field)}, "overrides": rest.pop("overrides", [])}
    place = dict(zip("wh", size))
    return {"title": title, "type": kind, "gridPos": place, "datasource": SOURCE, "interval": INTERVAL, "targets": targets, "fieldConfig": config, **rest}


def lines(title, unit, queries, width=8):
    return panel("timeseries", title, unit, queries, (width, 8), {"custom": {"fillOpacity": 8, "showPoints": "never"}})


def number(title, unit, query, red_from=None):
    field = steps("green", {red_from: "red"} if red_from else {})
    return panel("stat", title, unit, {title: query}, (4, 4), field, {"instant": True, "range": False})


def bands(title, queries, color, width=24):
    """A row for each series, filled while it exists."""
    field = {"color": {"mode": "fixed", "fixedColor": color}, "noValue": "none in this time"}
    return panel("state-timeline", title, "none", queries, (width, 6), field, options={"showValue": "never", "legend": {"showLegend": False}})


def steps(lowest: str, above: dict[float, str]) -> dict[str, object]:
    """A scale with a colour from each value on."""
    every = [{"color": color, "value": value} for value, color in [(None, lowest), *above.items()]]
    return {"color": {"mode": "thresholds"}, "thresholds": {"mode": "absolute", "steps": every}}


# Scales are fixed, so that maps can be compared. A latency or a rate is no fault: the slower a link, the more blue.
LATENCY = {"min": 0, "max": 0.3, "color": {"mode": "continuous-blues"}}
# The steps lie between the usual rates, so that a measured one has the colour of the configured.
RATE = steps("#1f60c4", {3e5: "#1f60c4c0", 3e6: "#1f60c480", 3e7: "#1f60c450", 3e8: "#1f60c420"})
LOSS = {"min": 0, "max": 0.2, "color": {"mode": "continuous-GrYlRd"}}
# Between 0 and 1 where a cell stands for the links between two groups.
SHARE = steps("green", {1e-9: "orange", 1: "red"})


def matrix(title, unit, metric, scale):
    """A heat map of the links at the end of the time range: senders in rows, receivers in columns."""
    mappings = [
        {"type": "value", "options": {str(CUT): {"text": "cut", "color": "red"}}},
        {"type": "special", "options": {"match": "null", "result": {"color": "transparent"}}},
    ]
    field = {**scale, "mappings": mappings, "custom": {"minWidth": 70, "cellOptions": {"type": "color-background", "mode": "basic"}}}
    names = {"matcher": {"id": "byName", "options": "from\\to"}, "properties": [{"id": "custom.cellOptions", "value": {"type": "auto"}}]}
    transformations = [
        {"id": "sortBy", "options": {"sort": [{"field": "to"}]}},
        {"id": "groupingToMatrix", "options": {"rowField": "from", "columnField": "to", "valueField": "Value", "emptyValue": "null"}},
        {"id": "sortBy", "options": {"sort": [{"field": "from\\to"}]}},
    ]
    to_bits = " * 8" if unit == "bps" else ""
    query = f"(max by (from, to) (netsplit_link_cut_ratio{{T}}) == 1) * {CUT} or max by (from, to) ({metric}{{T}}){to_bits}"
    target = {"instant": True, "range": False, "format": "table"}
    return panel("table", title, unit, {title: query}, (12, 9), field, target, overrides=[names], transformations=transformations)


NODE = "{{node}}"
SINCE_BLOCK = "time() - max(netsplit_testnet_last_block_timestamp_seconds{T} > 0)"
HEIGHTS = lines("Final height", "none", {NODE: "netsplit_node_final_height{N}"})
PEERS = lines("Peers", "none", {NODE: "netsplit_node_peers{N}"})
CPU = lines("CPU, of one core", "percentunit", {NODE: rate("process_cpu_seconds_total{N}", "node")})
MEMORY = lines("Memory", "bytes", {NODE: "process_resident_memory_bytes{N}"})
MEMPOOL = lines("Transactions in the mempool", "none", {NODE: "netsplit_mempool_transactions{N}"})
TRANSFERS = lines("Transfers", "cps", {"{{stage}}": rate("netsplit_load_transfers_total{T}", "stage")})
TRAFFIC = lines("Traffic by class", "Bps", {f"{way} {{{{class}}}}": rate(f"netsplit_peer_{way}_bytes_total{{N}}", "class") for way in ("sent", "received")})
FAULTS = bands("Faults", {"{{title}}": ever("netsplit_fault_info{T}", "title")}, "orange")

DASHBOARDS = {
    ("overview", "Overview"): [
        number("Height", "none", "max(netsplit_testnet_final_height{T})"),
        number("Since the last block", "s", SINCE_BLOCK, red_from=15),
        number("Nodes up", "none", "sum(netsplit_node_up{T})"),
        number("Nodes down", "none", "sum(1 - netsplit_node_up{T})", red_from=1),
        number("Faults in force", "none", "max(netsplit_testnet_faults{T})", red_from=1),
        number("Forks", "none", "max(netsplit_testnet_forks_total{T})", red_from=1),
        HEIGHTS,
        lines("Blocks behind the highest node", "none", {NODE: "scalar(max(netsplit_node_final_height{T})) - netsplit_node_final_height{N}"}),
        TRANSFERS,
        PEERS,
        CPU,
        MEMORY,
        FAULTS,
    ],
    ("consensus", "Consensus"): [
        lines("Block interval", "s", {"mean": mean("netsplit_chain_block_interval_seconds", ""), "configured": "max(netsplit_testnet_block_time_seconds{T})"}),
        lines("Block propagation", "s", quantiles("netsplit_chain_block_propagation_seconds_bucket{N}")),
        lines("From proposal to final", "s", quantiles("netsplit_consensus_finality_seconds_bucket{N}")),
        lines("Round", "none", {NODE: "netsplit_consensus_round{N}"}),
        lines("Time in a step", "s", {"{{step}}": mean("netsplit_consensus_round_step_seconds", "step")}),
        lines("Votes held in the round", "percentunit", {"{{kind}}": "max by (kind) (netsplit_consensus_vote_power_ratio{N})"}),
        lines("Final blocks by proposer", "cps", {NODE: rate("netsplit_consensus_proposed_blocks_total{N}", "node")}),
        lines("Messages received", "cps", {"{{kind}}": rate("netsplit_consensus_received_messages_total{N}", "kind")}),
        lines("Double signatures found", "none", {NODE: "netsplit_consensus_evidence_total{N}"}),
    ],
    ("links", "Peers and links"): [
        PEERS,
        lines("Sessions lost", "cps", {NODE: rate("netsplit_peer_sessions_lost_total{N}", "node")}),
        TRAFFIC,
        matrix("Latency, configured", "s", "netsplit_link_configured_latency_seconds", LATENCY),
        matrix("Latency, measured", "s", "netsplit_link_measured_latency_seconds", LATENCY),
        matrix("Loss, configured", "percentunit", "netsplit_link_configured_loss_ratio", LOSS),
        matrix("Loss, measured", "percentunit", "netsplit_link_measured_loss_ratio", LOSS),
        matrix("Rate, configured", "bps", "netsplit_link_configured_rate_bytes_per_second", RATE),
        matrix("Rate, measured", "bps", "netsplit_link_measured_rate_bytes_per_second", RATE),
        matrix("Cut", "percentunit", "netsplit_link_cut_ratio", SHARE),
        matrix("Not as configured", "percentunit", "netsplit_link_off_ratio", SHARE),
        lines("Packets dropped in links", "pps", {"{{cause}}": rate("netsplit_link_dropped_packets_total{T}", "cause")}, 12),
        lines("Packets held in links", "none", {"to {{to}}": "sum by (to) (netsplit_link_held_packets{T})"}, 12),
    ],
    ("node", "Node"): [
        number("Height", "none", "max(netsplit_chain_height{N})"),
        number("Blocks to sync", "none", "max(netsplit_sync_lag_blocks{N})", red_from=3),
        number("Uptime", "s", "time() - max(process_start_time_seconds{N})"),
        number("Restarts", "none", "max(netsplit_node_restarts_total{N})"),
        number("Open files", "none", "max(process_open_fds{N})"),
        number("Free disk", "bytes", "min(netsplit_storage_disk_available_bytes{N})"),
        CPU,
        MEMORY,
        lines("Storage", "bytes", {"{{part}}": "netsplit_storage_used_bytes{N}"}),
        lines("Peers by direction", "none", {"{{state}} {{direction}}": "netsplit_peers{N}"}),
        TRAFFIC,
        lines("Messages not sent", "cps", {"{{class}}": rate("netsplit_peer_send_dropped_total{N}", "class")}),
        lines("Time to write", "s", {"log sync": mean("netsplit_wal_sync_seconds"), "block": mean("netsplit_storage_commit_seconds")}),
        lines("Sync requests", "cps", {NODE: rate("netsplit_sync_requests_total{N}", "node")}),
        lines("Shared files", "Bps", {f"{way} {NODE}": rate(f"netsplit_files_{way}_bytes_total{{N}}", "node") for way in ("sent", "received")}),
        lines("Shared files on disk", "bytes", {NODE: "netsplit_files_stored_bytes{N}"}),
        lines("Choked requests for files", "cps", {NODE: rate("netsplit_files_choked_total{N}", "node")}),
        MEMPOOL,
    ],
    ("experiment", "Experiment"): [
        bands("Phase and verdict", {"{{experiment}}: {{phase}}": "netsplit_experiment_phase_info{T}", "{{experiment}}: {{verdict}}": "netsplit_experiment_verdict_info{T}"}, "blue"),
        FAULTS,
        HEIGHTS,
        lines("Time without a block", "s", {"time": SINCE_BLOCK}),
        lines("Packets dropped by cuts", "pps", {"{{fault}}": rate("netsplit_fault_dropped_packets_total{T}", "fault")}),
        bands("Proven", {"{{fault}}": ever("netsplit_fault_proven{T}", "fault") + " == 1"}, "green", 12),
        bands("Expectations", {"{{expectation}}: {{outcome}}": "netsplit_experiment_expectation_info{T}"}, "blue", 12),
        lines("Power losses", "none", {NODE: "netsplit_node_power_losses_total{N}"}),
        lines("Data lost in the latest power loss", "bytes", {NODE: "netsplit_node_lost_bytes{N}"}),
        lines("Calls affected by disk faults", "cps", {"{{effect}}": rate("netsplit_node_disk_fault_calls_total{N}", "effect")}),
    ],
    ("load", "Load"): [
        TRANSFERS,
        lines("Time to finality", "s", quantiles("netsplit_load_latency_seconds_bucket{T}")),
        lines("Transfers that failed", "cps", {"{{cause}}": rate("netsplit_load_failed_transfers_total{T}", "cause")}),
        MEMPOOL,
        lines("Transactions made final", "cps", {NODE: rate("netsplit_chain_transactions_total{N}", "node")}),
        lines("Block size", "bytes", {"mean": mean("netsplit_chain_block_bytes", "")}),
    ],
}


def variable(label: str, selector: str, **rest: object) -> dict[str, object]:
    query = expand(f"label_values(netsplit_node_info{selector}, {label})")
    return {"name": label, "type": "query", "datasource": SOURCE, "query": query, "refresh": 2, "sort": NATURAL_ORDER, **rest}


def placed(panels):
    x = y = height = 0
    for place, one in enumerate(panels, 1):
        size = one["gridPos"]
        if x + size["w"] > 24:
            x, y = 0, y + height
        yield {**one, "id": place, "gridPos": {**size, "x": x, "y": y}}
        x, height = x + size["w"], size["h"]


def dashboard(name, title, panels):
    faults = {"name": "Faults", "datasource": SOURCE, "enable": True, "iconColor": "orange", "expr": expand(ever("netsplit_fault_info{T}", "fault, kind, title"))}
    nodes = variable("node", "{T}", includeAll=True, allValue=".+", multi=True, current={"text": "All", "value": "$__all"})
    if name == "node":
        # Links between dashboards pass variables on by name: `node` would bring "All" here, and take one node to the others.
        nodes = variable("node", "{T}", name="one_node") | {"label": "node"}
        panels = json.loads(json.dumps(panels).replace("$node", "$one_node"))
    variables = [
        {"name": "datasource", "type": "datasource", "query": "prometheus", "current": {"text": "default", "value": "default"}},
        # Without "All", which would add up testnets of one name.
        variable("namespace", ""),
        variable("testnet", '{namespace=~"$namespace"}'),
        nodes,
    ]
    return {
        "uid": f"netsplit-{name}",
        "title": f"netsplit / {title}",
        "tags": ["netsplit"],
        "schemaVersion": 39,
        "graphTooltip": 1,
        "refresh": "5s",
        "time": {"from": "now-5m", "to": "now"},
        "links": [{"title": "netsplit", "type": "dashboards", "tags": ["netsplit"], "includeVars": True, "keepTime": True}],
        "templating": {"list": variables},
        # The default step of a minute would miss most faults.
        "annotations": {"list": [{**faults, "step": "1s", "titleFormat": "{{title}}", "tagKeys": "kind"}]},
        "panels": list(placed(panels)),
    }


def written(value, indent=""):
    """JSON in which what fits into a line stays in one."""
    line = json.dumps(value)
    if len(line) <= 150 or isinstance(value, str):
        return line
    inner = indent + "  "
    if isinstance(value, dict):
        parts = [f"{inner}{json.dumps(key)}: {written(part, inner)}" for key, part in value.items()]
    else:
        parts = [inner + written(part, inner) for part in value]
    return line[0] + "\n" + ",\n".join(parts) + "\n" + indent + line[-1]


def main():
    for (name, title), panels in DASHBOARDS.items():
        file, text = FOLDER / f"{name}.json", written(dashboard(name, title, panels)) + "\n"
        if sys.argv[1:] != ["--check"]:
            file.write_text(text)
        elif not file.exists() or file.read_text() != text:
            sys.exit(f"charts/netsplit/dashboards/{file.name} does not match scripts/dashboards.py: change that, then run `make gen`")


main()
