"""Generates a client from an OpenAPI document, and calls every operation with it.

Usage: client.py DOCUMENT URL TOKEN PARTNER, in an empty folder. The server records the live stream live/rec,
which has a viewer and a problem. It has an instance of the application chat, and the shared object
game/_definst_/score. Rules may name the RTMP server PARTNER.
"""

import base64
import importlib
import io
import json
import re
import subprocess
import sys
import time
from pathlib import Path

import jsonschema_rs

STREAM = "live/rec"
PNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGNgAAAAAgABSK+kcQAAAABJRU5ErkJggg=="
PARTNER = sys.argv[4]


def with_items(schema):
    """Allows any item in a list without `items`. That changes no meaning, but the generator needs it."""
    types = schema.get("type")
    if isinstance(types, list) and "array" in types:
        schema.setdefault("items", {})
    return schema


def generate(document):
    Path("document.json").write_text(json.dumps(document))
    overrides = {"video/x-flv": "application/octet-stream"}
    Path("config.json").write_text(json.dumps({"post_hooks": [], "content_type_overrides": overrides}))
    options = "--path document.json --config config.json --meta none --output-path released --fail-on-warning"
    subprocess.run([sys.executable, "-m", "openapi_python_client", "generate", *options.split()], check=True)
    sys.path.insert(0, ".")


class Api:
    """Calls the generated functions. They check few types, so each response is also validated."""

    def __init__(self, document, url, token):
        self.document = document
        self.client = importlib.import_module("released").AuthenticatedClient(url, token, timeout=60)
        self.models = importlib.import_module("released.models")
        self.file = importlib.import_module("released.types").File
        operations = [it for methods in document["paths"].values() for it in methods.values()]
        self.operations = {re.sub("([A-Z])", r"_\1", it["operationId"]).lower(): it for it in operations}
        self.called = set()

    def send(self, name, *path, body=None, model=None, **query):
        if isinstance(body, bytes):
            query["body"] = self.file(io.BytesIO(body))
        elif body is not None:
            query["body"] = getattr(self.models, model or name.title().replace("_", "") + "Body").from_dict(body)
        function = importlib.import_module(f"released.api.default.{name}").sync_detailed
        response = function(*path, client=self.client, **query)
        assert response.parsed is not None, f"{name}: {response}"
        if response.headers["content-type"] == "application/json":
            success = self.operations[name]["responses"]["200"]
            described = success if response.status_code == 200 else self.document["components"]["responses"]["Error"]
            schema = {**described["content"]["application/json"]["schema"], "components": self.document["components"]}
            jsonschema_rs.validate(schema, json.loads(response.content))
        self.called.add(name)
        return response

    def __call__(self, name, *path, status=200, **arguments):
        response = self.send(name, *path, **arguments)
        assert response.status_code == status, f"{name}: {response}"
        return response.parsed

    def until(self, is_wanted, name, *path, **arguments):
        deadline = time.monotonic() + 30
        while (response := self.send(name, *path, **arguments)).status_code != 200 or not is_wanted(response.parsed):
            assert time.monotonic() < deadline, f"{name}: {response}"
            time.sleep(0.1)
        return response.parsed


def cluster(api):
    assert api("get_role").role == "admin"
    assert api("get_node").role == "edge"
    assert not api("get_drain").draining
    assert api("trace_frames", body={"stream": STREAM}, status=409).error.code == "refused"
    assert api("get_document")["openapi"] == "3.1.0"
    assert [it.role for it in api("list_nodes").origins] == ["leader"]
    assert api.until(lambda it: it.viewers == 1 and it.video, "get_stream", STREAM).video.codec == "H.264"
    assert api("list_streams").streams[0].publisher.role == "publisher"
    assert STREAM in api("get_overview", names=True).names
    assert "stream.began" in [it.type_ for it in api("list_events", after="0").events]
    assert api("list_objects").total > 0
    assert api("get_object", "game/_definst_/score").slots[0].value == 1


def channels(api):
    assert api("create_channel", body={"name": "a", "title": "A", "private": True, "keep_seconds": None}).key
    assert api("change_channel", "a", body={"title": None, "low_latency": True}).title == ""
    assert api("replace_channel_key", "a", body={"grace": 1}).key
    assert api("set_channel_poster", "a", body=base64.b64decode(PNG)).width == 1
    assert api("get_channel_poster", "a").data == PNG
    assert api("get_channel_card", "a").poster.type_ == "image/png"
    link = api("issue_link", "a", body={"label": "B", "seconds": 60})
    assert api("issue_preview", "a").page.startswith("/live/a?key=")
    assert "youtube" in [it.name for it in api("list_presets").presets]
    refused = api("add_channel_destination", "a", body={"preset": "none", "key": "k"}, status=400)
    assert refused.error.code == "invalid"
    push = api("add_channel_destination", "a", body={"url": f"rtmp://{PARTNER}/live/b"})
    api("set_channel_camera", "a", body={"url": f"rtmp://{PARTNER}/live/c", "on_demand": True})
    api("set_channel_qualities", "a", body={"transcode": [{"height": 360, "bitrate": "1M"}]})
    api("set_channel_fallback", "a", body={"seconds": 5})
    channel = api("get_channel", "a")
    assert (channel.links[0].label, channel.destinations[0].name) == ("B", push.name)
    assert (channel.camera.own, channel.qualities.transcode[0]["name"], channel.fallback.seconds) == (True, "360p", 5)
    assert api("list_channels").channels[0].private
    api("revoke_link", "a", link.id)
    api("remove_channel_destination", "a", push.name)
    for part in ["camera", "qualities", "fallback", "poster"]:
        api(f"remove_channel_{part}", "a")
    api("delete_channel", "a", delete_recording=True)


def jobs(api):
    name = api("add_rule", body={"kind": "pull", "streams": "live/p", "url": f"rtmp://{PARTNER}/live/none"}).name
    api.until(lambda it: [job for rule in it.rules for job in rule.jobs if rule.name == name], "list_jobs")
    api("restart_rule", name)
    api("remove_rule", name)


def keys(api):
    issued = api("issue_key", body={"name": "amy", "may": ["play"], "seconds": 60, "at_once": 2})
    assert api("rotate_key", "amy", body={"grace": 1}).key != issued.key
    assert [(it.name, it.at_once) for it in api("list_keys").keys] == [("amy", 2)]
    api("kick", body={"key": "amy", "seconds": 60}, model="KickBodyType3")
    api("lift_ban", api("list_bans").bans[0].name)
    api("revoke_key", "amy")


def applications(api):
    assert api("deploy_application", "notes", body={"files": {"main.asc": "trace(1);"}}).without == []
    assert {it.name for it in api("list_applications").applications} == {"chat", "notes"}
    assert api("import_object", "chat", body={"object": "a", "slots": {"open": "\1\1"}}).changed
    api.until(lambda it: it.lines, "get_log")
    assert api("reload_application", "chat").instances == 1
    assert api("roll_back_application", "notes").version == ""


def backups(api):
    snapshot = api("take_snapshot")
    assert api("get_state", origin=snapshot.origin, id=snapshot.id, part=0).last
    assert STREAM in api("list_stored_streams").streams
    assert api.until(lambda it: it.segments, "list_stored_segments", stream=STREAM).complete
    assert api("list_application_files", origin=snapshot.origin).files == []
    assert api("get_application_file", origin=snapshot.origin, path="a/b", part=0, status=404)


def recordings(api):
    session = api.until(lambda it: it.sessions, "get_recording", STREAM).sessions[0].id
    assert api("stop_session", stream=STREAM).id == session
    assert api("record", "live/later", body={"record": True}).live is False
    assert api("change_session", session, stream=STREAM, body={"title": "C"}).title == "C"
    # The generator makes no attributes for the fields that a schema has beside `allOf`.
    names = api("get_session", session, stream=STREAM)["segments"]
    assert api("list_segments", stream=STREAM).segments == names
    segment = api("get_segment", names[0], stream=STREAM).payload.read()
    assert api("store_segment", names[0], stream="vod/copy", body=segment).copies == 1
    assert api("issue_ticket", stream=STREAM).page.startswith("/recordings/")
    assert STREAM in [it.stream for it in api("list_recordings").recordings]
    assert api("delete_session", session, stream=STREAM).segments > 0
    assert api("delete_recording", "vod/copy").segments == 1


def audience(api):
    broadcast = api.until(lambda it: it.broadcasts, "list_broadcasts", stream=STREAM).broadcasts[0]
    assert api("get_broadcast", str(broadcast.id), stream=STREAM).live
    assert api("get_history", seconds=600).step > 0
    api.until(lambda it: it["problems"], "list_problems", stream=STREAM)
    viewers = [it.id for it in api("list_clients", stream=STREAM).clients if it.role == "viewer"]
    api("kick", body={"client": viewers[0]}, model="KickBodyType0")


def main():
    document = json.loads(Path(sys.argv[1]).read_text(), object_hook=with_items)
    generate(document)
    api = Api(document, sys.argv[2], sys.argv[3])
    for group in [cluster, channels, jobs, keys, applications, backups, recordings, audience]:
        group(api)
    # The generated function would wait for the end of the events, so it can only be refused.
    assert api("follow_events", after="?", status=400).error.code == "invalid"
    assert api("drain", body={"terminating": False}).draining
    assert api.called == set(api.operations), set(api.operations) - api.called
    print(f"called {len(api.called)} operations")


main()
