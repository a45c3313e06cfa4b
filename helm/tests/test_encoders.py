"""Checks the encoders' addresses, and that settings for viewers leave the other pools alone."""

import tomllib
from typing import Any

import pytest
from chart import merged, refusal, render, values_of
from test_config_keys import keys, nested

Object = dict[str, Any]
INGEST = {"ingest": {"enabled": True}}
NAMED = {"encoders": {"host": "in.example.com"}}
TLS = {"tls": {"enabled": True, "existingSecret": "x"}}
PUBLIC = nested("config.http.public_url", "https://tv.example.com:8443/tv")
PROXY = {"web": {"host": "tv.example.com", "trustedProxies": ["10.1.0.0/16"], "ingress": {"enabled": True}}}
UNKNOWN = ["rtmp://HOST", "srt://HOST", "http://HOST"]
POOLS = {"edge": INGEST | NAMED, "workers": {"enabled": True}}


def urls(edge: Object, pool: str = "edge", **values: Object) -> list[str]:
    (container,) = render({"edge": edge} | values).pods()[f"demo-selvage-{pool}"]["spec"]["containers"]
    listed = [it["value"] for it in container["env"] if it["name"] == "SELVAGE_PUBLISH__URLS"]
    return [url for text in listed for url in text.split(",")]


def plain(host: str, port: int = 1935) -> list[str]:
    return [f"{scheme}://{host}:{port}" for scheme in ("rtmp", "srt", "http")]


def config(values: Object, pool: str) -> Object:
    return tomllib.loads(render(values).one("ConfigMap", f"-{pool}")["data"]["edge.toml"])


def replaced(change: Object) -> set[str]:
    unchecked = merged(POOLS, {"tools": {"checkConfig": False}})
    before, after = render(unchecked).pods(), render(merged(unchecked, change)).pods()
    return {name.removeprefix("demo-selvage-") for name in before if before[name] != after[name]}


def test_the_urls_have_the_ports_of_the_services() -> None:
    assert urls(NAMED) == urls(NAMED | INGEST, "ingest") == plain("in.example.com")
    secure = ["rtmps://in.example.com:443", "srt://udp.example.com:9000", "https://in.example.com:443"]
    udp = {"encoders": {"udpHost": "udp.example.com"}, "service": {"udp": {"port": 9000}}}
    assert urls(merged(NAMED, INGEST, TLS, udp), "ingest") == secure
    for address in ("192.0.2.1", "[2001:db8::1]"):
        assert urls(TLS | {"encoders": {"host": address}}) == plain(address), "no certificate matches an address"
    on_nodes = {"hostNetwork": True, "ports": {"rtmp": 2935}}
    assert urls(NAMED | on_nodes, networkPolicy={"enabled": False}) == plain("in.example.com", 2935)
    node_port = nested("ingest.service", {"type": "NodePort", "nodePort": 31935})
    assert urls(merged(NAMED, INGEST, TLS, node_port), "ingest") == plain("in.example.com", 31935)


def test_a_protocol_that_is_off_has_no_url() -> None:
    for whip in (nested("webrtc.enabled", False), nested("config.http.streams", False)):
        assert urls(NAMED | whip | {"srt": {"enabled": False}}) == ["rtmp://in.example.com:1935"]


def test_an_unknown_host_is_a_placeholder_and_the_notes_say_what_to_set() -> None:
    assert urls({}) == urls({}, **PROXY) == UNKNOWN
    assert urls(PUBLIC) == plain("tv.example.com")
    assert urls(PUBLIC, **PROXY) == urls(merged(PUBLIC, nested("config.http.cdn", True))) == UNKNOWN
    assert urls(PUBLIC | INGEST) == urls(PUBLIC | INGEST, "ingest") == UNKNOWN
    assert urls(PUBLIC | nested("service.type", "NodePort")) == UNKNOWN
    assert urls(TLS) == ["rtmps://HOST", "srt://HOST", "https://HOST"]
    assert urls({"hostNetwork": True}, networkPolicy={"enabled": False}) == [], "the node's address works"
    advice = "Set edge.encoders.host to the name or address of the Service demo-selvage-ingest"
    assert advice in render(values_of("webcast")).notes
    notes = render(merged(values_of("webcast"), {"edge": NAMED})).notes
    assert advice not in notes and "rtmp://in.example.com:1935/live/a?key=" in notes


def test_own_urls_get_no_variable() -> None:
    own = nested("config.publish.urls", ["rtmp://a.example.com:80"])
    assert urls(own) == urls(INGEST | own, "ingest") == []
    assert config({"edge": own}, "edge")["publish"]["urls"] == own["config"]["publish"]["urls"]


def test_addresses_that_cannot_work_are_refused() -> None:
    assert "edge/encoders/host" in refusal(nested("edge.encoders.host", "rtmp://a:1935")).replace(".", "/")
    assert "needs edge.encoders.host" in refusal(nested("edge.encoders.udpHost", "a"))
    assert "edge.service.tcp.nodePort" in refusal({"edge": NAMED | nested("service.type", "NodePort")})
    issued = merged(values_of("tls"), {"edge": NAMED})
    assert "edge.tls.certManager.dnsNames" in refusal(issued)
    for name in ("in.example.com", "*.example.com"):
        render(merged(issued, nested("edge.tls.certManager.dnsNames", [name])))


def test_each_pool_announces_its_own_addresses() -> None:
    def announced(pool: str, *edge: Object) -> list[str] | None:
        values = {"edge": merged(*edge), "workers": {"enabled": True}}
        return config(values, pool).get("webrtc", {}).get("addresses")

    viewers = nested("webrtc.addresses", ["tv.example.com"])
    own = ["udp://in.example.com:1935", "tcp://in.example.com:1935", "tcp://in.example.com:443"]
    assert announced("ingest", INGEST, viewers) is announced("worker", INGEST, viewers, NAMED) is None
    assert announced("ingest", INGEST, viewers, NAMED, TLS) == announced("edge", NAMED, TLS) == own
    assert announced("edge", INGEST, viewers, NAMED) == announced("edge", viewers, NAMED) == ["tv.example.com"]
    assert announced("edge", INGEST, NAMED) is None
    assert announced("ingest", INGEST, NAMED, nested("ingest.webrtc.addresses", ["a"])) == ["a"]


# The keys of the tables for clients that also concern encoders or jobs. Every other key there is for viewers.
SHARED = {
    "http": {"streams", "pages"},
    "limits": {"memory", "publishes_per_second", "guesses_per_second", "streams", "connect_time"},
    "play": {"interrupted", "republish_wait"},
    "rtmfp": {"enabled", "peers", "groups", "developer_key"},
    "webrtc": {"enabled", "addresses"},
}
FOR_VIEWERS = [key for key in keys("Edge") if (it := key.split("."))[0] in SHARED and it[1] not in SHARED[it[0]]]


@pytest.mark.parametrize("key", FOR_VIEWERS)
def test_a_key_for_viewers_replaces_only_their_edges(key: str) -> None:
    assert replaced(nested(f"edge.config.{key}", "x")) == {"edge"}


def test_addresses_replace_only_the_pool_that_they_lead_to() -> None:
    assert replaced(nested("edge.webrtc.addresses", ["tv.example.com"])) == replaced(PROXY) == {"edge"}
    assert replaced(nested("edge.encoders.host", "other.example.com")) == {"ingest"}


def test_viewers_start_no_conversion_at_the_ingest_pool() -> None:
    assert config(POOLS, "ingest")["webrtc"]["convert"] == "none"
    own = merged(POOLS, nested("edge.ingest.config.webrtc.convert", "all"))
    assert config(own, "ingest")["webrtc"]["convert"] == "all"


def test_the_webcast_is_delivered_through_a_cache() -> None:
    assert config(values_of("webcast"), "edge")["http"] == {"cdn": True}
