"""Checks the values for WebRTC."""

import tomllib

from chart import refusal, render


def udp_ports(edge):
    services = [it for it in render({"edge": edge}).of("Service") if "edge" in it["metadata"]["name"]]
    return [port["port"] for it in services for port in it["spec"]["ports"] if port["protocol"] == "UDP"]


def test_the_configuration_has_only_the_keys_that_were_asked_for():
    def settings(webrtc):
        return tomllib.loads(render({"edge": {"webrtc": webrtc}}).config("edge")).get("webrtc")

    assert settings({}) is None
    assert settings({"enabled": False}) == {"enabled": False}
    assert settings({"addresses": ["udp://192.0.2.1:1935"]}) == {"addresses": ["udp://192.0.2.1:1935"]}
    assert "edge.webrtc.addresses" in refusal({"edge": {"config": {"webrtc": {"addresses": ["a"]}}}})


def test_webrtc_alone_opens_udp_only_on_request():
    without = {"rtmfp": {"enabled": False}}
    assert udp_ports(without) == []
    assert udp_ports(without | {"webrtc": {"enabled": True}}) == [1935]
