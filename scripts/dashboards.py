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
# On one machine series have no namespace, which `All` matches too.
TESTNET = 'namespace=~"$namespace", testnet="$testnet"'


def expand(query):
    return query.replace("{N}", '{T, node=~"$node"}').replace("{T", "{" + TESTNET)


def rate(series, by=""):
    return f"sum by ({by}) (rate({series}[$__rate_interval]))".replace(" by () ", "")


def mean(histogram, by="node"):
    return f"{rate(histogram + '_sum{N}', by)} / {rate(histogram + '_count{N}', by)}"


def quantiles(buckets):
    return {f"p{share}": f"histogram_quantile({share / 100}, {rate(buckets, 'le')})" for share in (50, 90, 99)}


def panel(kind, title, unit, queries, size, field=(), target=(), **rest):
    targets = [
        {"refId": chr(ord("A") + place), "datasource": SOURCE, "expr": expand(query), "legendFormat": legend, **dict(target)}
        for place, (legend, query) in enumerate(queries.items())
    ]
    config = {"defaults": {"unit": unit, **dict(field)}, "overrides": rest.pop("overrides", [])}
    return {"title": title, "type": kind, "gridPos": dict(zip("wh", size)), "datasource": SOURCE, "targets": targets, "fieldConfig": config, **rest}


def lines(title, unit, queries, width=8):
    return panel("timeseries", title, unit, queries, (width, 8), {"custom": {"fillOpacity": 8, "showPoints": "never"}})


def number(title, unit, query, red_from=None):
    steps = [{"color": "green", "value": None}] + ([{"color": "red", "value": red_from}] if red_from else [])
    field = {"thresholds": {"mode": "absolute", "steps": steps}}
    return panel("stat", title, unit, {title: query}, (4, 4), field, {"instant": True, "range": False})


def bands(title, queries, color, width=24):
    """A row for each series, filled while it exists."""
    field = {"color": {"mode": "fixed", "fixedColor": color}, "noValue": "none in this time"}
    return panel("state-timeline", title, "none", queries, (width, 6), field, options={"showValue": "never", "legend": {"showLegend": False}})


def matrix(title, unit, metric, **scale):
    """A heat map of the links at the end of the time range: senders in rows, receivers in columns."""
    field = {"min": 0, **scale, "color": {"mode": "continuous-GrYlRd"}, "custom": {"minWidth": 70, "cellOptions": {"type": "color-background"}}}
    names = {"matcher": {"id": "byName", "options": "from\\to"}, "properties": [{"id": "custom.cellOptions", "value": {"type": "auto"}}]}
    transformations = [
        {"id": "sortBy", "options": {"sort": [{"field": "to"}]}},
        {"id": "groupingToMatrix", "options": {"rowField": "from", "columnField": "to", "valueField": "Value", "emptyValue": "null"}},
        {"id": "sortBy", "options": {"sort": [{"field": "from\\to"}]}},
    ]
    query, target = f"max by (from, to) ({metric}{{T}})", {"instant": True, "range": False, "format": "table"}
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
FAULTS = bands("Faults", {"{{title}}": "max by (title) (netsplit_fault_info{T})"}, "orange")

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
        matrix("Latency, configured", "s", "netsplit_link_configured_latency_seconds"),
        matrix("Latency, measured", "s", "netsplit_link_measured_latency_seconds"),
        matrix("Loss, configured", "percentunit", "netsplit_link_configured_loss_ratio", max=0.2),
        matrix("Loss, measured", "percentunit", "netsplit_link_measured_loss_ratio", max=0.2),
        matrix("Rate, configured", "Bps", "netsplit_link_configured_rate_bytes_per_second"),
        matrix("Rate, measured", "Bps", "netsplit_link_measured_rate_bytes_per_second"),
        matrix("Cut", "percentunit", "netsplit_link_cut_ratio", max=1),
        matrix("Not as configured", "percentunit", "netsplit_link_off_ratio", max=1),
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
        bands("Proven", {"{{fault}}": "netsplit_fault_proven{T} == 1"}, "green", 12),
        bands("Expectations", {"{{expectation}}: {{outcome}}": "netsplit_experiment_expectation_info{T}"}, "blue", 12),
    ],
    ("load", "Load"): [
        TRANSFERS,
        lines("From submit to final", "s", quantiles("netsplit_load_latency_seconds_bucket{T}")),
        lines("Transfers that failed", "cps", {"{{cause}}": rate("netsplit_load_failed_transfers_total{T}", "cause")}),
        MEMPOOL,
        lines("Transactions made final", "cps", {NODE: rate("netsplit_chain_transactions_total{N}", "node")}),
        lines("Block size", "bytes", {"mean": mean("netsplit_chain_block_bytes", "")}),
    ],
}


def variable(name, selector, everything=None, multi=False):
    made = {"name": name, "type": "query", "datasource": SOURCE, "query": expand(f"label_values(netsplit_node_info{selector}, {name})"), "refresh": 2, "sort": 3}
    if everything:
        made |= {"includeAll": True, "allValue": everything, "multi": multi, "current": {"text": "All", "value": "$__all"}}
    return made


def placed(panels):
    x = y = height = 0
    for place, one in enumerate(panels, 1):
        size = one["gridPos"]
        if x + size["w"] > 24:
            x, y = 0, y + height
        yield {**one, "id": place, "gridPos": {**size, "x": x, "y": y}}
        x, height = x + size["w"], size["h"]


def dashboard(name, title, panels):
    faults = {"name": "Faults", "datasource": SOURCE, "enable": True, "iconColor": "orange", "expr": expand("netsplit_fault_info{T}")}
    variables = [
        {"name": "datasource", "type": "datasource", "query": "prometheus"},
        variable("namespace", "", ".*"),
        variable("testnet", '{namespace=~"$namespace"}'),
        variable("node", "{T}") if name == "node" else variable("node", "{T}", ".+", multi=True),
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
