"""Checks that a public admin API refuses plain HTTP at edges with TLS."""

from chart import render

PUBLIC = {"name": "SELVAGE_ADMIN__PUBLIC", "value": "true"}
REQUIRE_TLS = "SELVAGE_ADMIN__REQUIRE_TLS"


def require_tls(extra_env: list[dict[str, str]], *, has_tls: bool) -> list[str]:
    """The values that an edge gets for `admin.require_tls`."""
    edge = {"extraEnv": extra_env, "tls": {"enabled": has_tls, "existingSecret": "certificate"}}
    rendered = render({"edge": edge, "admin": {"existingSecret": "token"}})
    (container,) = rendered.edges()["spec"]["template"]["spec"]["containers"]
    return [each["value"] for each in container["env"] if each["name"] == REQUIRE_TLS]


def test_a_public_admin_api_requires_tls_unless_the_values_say_otherwise() -> None:
    assert require_tls([PUBLIC], has_tls=True) == ["true"]
    assert require_tls([PUBLIC, {"name": REQUIRE_TLS, "value": "false"}], has_tls=True) == ["false"]
    assert require_tls([PUBLIC], has_tls=False) == []
    assert require_tls([], has_tls=True) == []
