#!/usr/bin/env python3
"""Lists what programs can depend on, one item a line, sorted by bytes.

    surface.py BINARY             prints the list; save it as COMMIT.surface.txt for a release
    surface.py BINARY RELEASED…   prints the lines of these files that BINARY has lost, and fails if there are any

Lines are promises, so a stricter build loses one, too: a request field that becomes required loses its "optional" line, a
response field that may be absent loses its "always" line. Everything comes from the binary: commands by --help, configuration
keys by check-config, routes and metrics from `dev` on free loopback ports. Not covered: defaults of configuration keys, URLs of
edges, frames of rooms, webhooks, and behaviour.
"""
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

ENV = {k: v for k, v in os.environ.items() if not k.startswith("TIDEWATER")}
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# Metrics that a node exports only with some setting, or after something has happened. They count if the binary has their names.
LATE_METRICS = [
    "tidewater_api_certificate_expiry_timestamp_seconds", "tidewater_disk_free_bytes", "tidewater_disk_size_bytes",
    "tidewater_disk_store_bytes", "tidewater_edge_certificate_expiry_timestamp_seconds", "tidewater_events_gifts_total",
    "tidewater_events_kept_total", "tidewater_export_failing", "tidewater_export_records_total",
    "tidewater_forward_failures_total", "tidewater_hooks_decisions_total", "tidewater_hooks_deliveries_total",
    "tidewater_hooks_dropped_total", "tidewater_issuer_keys_timestamp_seconds", "tidewater_issuer_looks_total",
    "tidewater_issuer_up", "tidewater_node_planned_start", "tidewater_qoe_errors_total",
    "tidewater_qoe_latency_seconds", "tidewater_qoe_played_seconds_total", "tidewater_qoe_stall_seconds",
    "tidewater_qoe_startup_seconds", "tidewater_record_lost_segments_total", "tidewater_record_rooms",
    "tidewater_record_spool_bytes", "tidewater_record_spool_free_bytes", "tidewater_record_stored_bytes",
    "tidewater_record_sweep_errors_total", "tidewater_record_upload_errors_total",
    "tidewater_record_uploaded_bytes_total", "tidewater_rtmp_certificate_expiry_timestamp_seconds",
    "tidewater_thumbnails_total", "tidewater_traces_spans_total", "tidewater_transcode_jobs",
    "tidewater_transcode_max_jobs", "tidewater_wire_connections_refused_total", "tidewater_wire_dials_failed_total",
    "tidewater_wire_streams_refused_total", "tidewater_record_store_requests_total",
    "tidewater_record_unrecorded_rooms", "tidewater_wire_ca_expiry_timestamp_seconds",
]


def call(*args):
    done = subprocess.run([BINARY, *args], env=ENV, capture_output=True, text=True, timeout=120, check=False)
    return done.stdout + done.stderr


def commands(path=()):
    name = " ".join(("tidewater", *path))
    yield f"command {name}"
    text = re.sub(r"\n {8,}(?![ -])", "  ", call(*path, "-h"))
    usage = re.search(r"Usage: .*", text)[0].split()
    heading, position = None, 0
    for line in text.splitlines():
        if not line.startswith(" "):
            heading = line
            continue
        head = re.split(r"\s{2,}", line.strip())[0]
        if heading == "Commands:":
            if head != "help":
                yield from commands((*path, head))
            continue
        if heading == "Arguments:":
            position += 1
            items = [(f"argument {name} #{position}", head.startswith("["))]
        else:
            flags = re.findall(r"(?:^| )(--?[\w-]+)", head)
            items = [(f"flag {name} {flag}", flag not in usage) for flag in flags if flag not in ("-h", "--help")]
        for item, optional in items:
            yield item
            if optional:
                yield f"{item} optional"
            for kind, value in re.findall(r"\[(default|env): ([^\]=]*)", line):
                yield f"{item} {kind}={value}"
            for values in re.findall(r"\[possible values: ([^\]]*)", line):
                yield from (f"{item} value={value}" for value in values.split(", "))


def config_keys(image, names):
    """No command lists the keys: keeps the `names` that check-config knows, or without any, those in the binary's text."""

    def known(candidates, check):
        candidates = sorted(candidates)
        for at in range(0, len(candidates), 1000):
            batch = candidates[at:at + 1000] + ["zz_none"]
            unknown = set(re.findall(r"unknown (?:key|section) ([\w.]+)", check(batch)))
            if "zz_none" not in unknown:
                sys.exit("check-config no longer says 'unknown key' or 'unknown section': adapt surface.py")
            yield from set(batch) - unknown

    def check(text, *args):
        with open("probe.toml", "w") as file:
            file.write(text)
        return call("check-config", "probe.toml", *args)

    if not names:
        text = b" ".join({run for run in re.findall(rb"[a-z0-9_.]{5,}", image) if b"." in run}).decode()
        words = set(re.findall(r"[a-z_]{2,16}(?=\.[a-z])", text))
        endings = {word[at:] for word in words for at in range(len(word) - 1)}
        sections = list(known(endings, lambda batch: check("".join(f"[{name}]\n" for name in batch))))
        found = re.findall(rf"(?=({'|'.join(sections)})\.([a-z][a-z0-9_.]{{0,48}}))", text)
        names = {f"{section}.{rest[:end]}".rstrip(".") for section, rest in found for end in range(1, len(rest) + 1)}
    return set(known(names, lambda batch: check("", *(f"--set={name}=" for name in batch))))


def routes(document):
    def resolve(node):
        while "$ref" in node:
            path, node = node["$ref"].split("/")[1:], document
            for step in path:
                node = node[step]
        return node

    def fields(schema, path, is_request, seen=()):
        if not isinstance(schema, dict) or schema.get("$ref", "") in seen:
            return
        seen, schema = (*seen, schema.get("$ref")), resolve(schema)
        for variant in schema.get("oneOf", []) + schema.get("anyOf", []) + schema.get("allOf", []):
            yield from fields(variant, path, is_request, seen)
        kinds = schema.get("type", [])
        for kind in [kinds] if isinstance(kinds, str) else kinds:
            if is_request or kind != "null":
                yield f"{path} type={kind}"
        for value in schema.get("enum", []) + ([schema["const"]] if "const" in schema else []):
            yield f"{path} value={value}"
        yield from fields(schema.get("items"), f"{path}[]", is_request, seen)
        yield from fields(schema.get("additionalProperties"), f"{path}.*", is_request, seen)
        if is_request and "properties" in schema and schema.get("additionalProperties") is not False:
            yield f"{path} ignores-unknown-fields"
        for name, inner in schema.get("properties", {}).items():
            yield f"{path}.{name}"
            if is_request != (name in schema.get("required", [])):
                yield f"{path}.{name} {'optional' if is_request else 'always'}"
            yield from fields(inner, f"{path}.{name}", is_request, seen)

    for path, item in document["paths"].items():
        for method in item.keys() & {"get", "put", "post", "delete", "patch", "head"}:
            operation, route = item[method], f"api {method.upper()} {path}"
            yield route
            if "operationId" in operation:
                yield f"{route} id={operation['operationId']}"
            yield from (f"{route} scope={scope}" for scope in re.findall(r"Needs the scope (\w+)", operation.get("description", "")))
            for parameter in map(resolve, item.get("parameters", []) + operation.get("parameters", [])):
                if parameter["in"] != "path":
                    yield f"{route} {parameter['in']} {parameter['name']}"
            for content in resolve(operation.get("requestBody", {})).get("content", {}).values():
                yield from fields(content.get("schema"), f"{route} request ", True)
            for status, response in operation["responses"].items():
                place = f"{route} response {status}" if status.startswith("2") else "api error"
                yield place
                for content in resolve(response).get("content", {}).values():
                    yield from fields(content.get("schema"), f"{place} ", False)


def metrics(text, image):
    kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)", text, re.MULTILINE))
    yield from (f"metric {name}" for name in LATE_METRICS if name.encode() in image)
    for name in kinds.keys() - LATE_METRICS:
        yield f"metric {name}"
        yield f"metric {name} type={kinds[name]}"
        for labels in re.findall(rf"^{name}(?:_count)?{{(.*)}}", text, re.MULTILINE):
            yield from (f"metric {name} label={label}" for label in re.findall(r'(\w+)="', labels))


def served(image, expected):
    listeners = [f"--set={name}.listen=127.0.0.1:0" for name in ("rtmp", "http", "admin", "cluster")]
    arguments = [BINARY, "dev", "--json", "--data", "data", *listeners]
    with subprocess.Popen(arguments, env=ENV, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as node:
        try:
            admin = json.loads(node.stdout.readline())["admin"]
            yield from routes(json.load(OPENER.open(f"http://{admin}/api/v1/openapi.json", timeout=30)))
            # Some series appear only after the node's first periodic tasks.
            deadline = time.monotonic() + (30 if expected else 3)
            while True:
                found = set(metrics(OPENER.open(f"http://{admin}/metrics", timeout=30).read().decode(), image))
                if (expected and expected <= found) or time.monotonic() > deadline:
                    break
                time.sleep(0.5)
            yield from found
        finally:
            node.terminate()


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    BINARY = os.path.abspath(shutil.which(sys.argv[1]) or sys.argv[1])
    released = {line for name in sys.argv[2:] for line in Path(name).read_text().splitlines()}
    with open(BINARY, "rb") as binary, tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        image = binary.read()
        expected = {line for line in released if line.startswith("metric ")}
        keys = {line.split()[1] for line in released if line.startswith("config ")}
        lines = {*commands(), *(f"config {key}" for key in config_keys(image, keys)), *served(image, expected)}
    lines = {" ".join(line.split()) for line in lines}
    if not released:
        print("\n".join(sorted(lines)))
    elif lost := released - lines:
        sys.exit("\n".join([f"{len(lost)} lines are lost:", *sorted(lost)]))
