"""Settings that are accepted, but do not do what they seem to say."""

from pathlib import Path

import pytest

from tests.manifest.loading import loaded


def warnings(folder: Path, settings: str) -> list[tuple[str, str]]:
    found = loaded(folder, f"services: {{seed: {{image: app, {settings}}}}}").warnings
    return [(one.message, one.remedy) for one in found]


@pytest.mark.parametrize(
    ("restart", "policy", "applies", "meant"),
    [
        ("no", "delay: 5s", "any", "none"),
        ("false", "condition: on-failure", "on-failure", "none"),
        ("'on-failure:3'", "condition: any", "any", "on-failure"),
        ("always", "condition: none", "none", "any"),
    ],
)
def test_a_restart_that_the_policy_overrides(
    tmp_path: Path, restart: str, policy: str, applies: str, meant: str
) -> None:
    why = f"`deploy.restart_policy` applies, with the condition `{applies}`"
    assert warnings(tmp_path, f"restart: {restart}, deploy: {{restart_policy: {{{policy}}}}}") == [
        (
            f"`restart` has no effect on seed: {why}",
            f"Write `condition: {meant}` there, or remove one of them.",
        )
    ]


@pytest.mark.parametrize(("more", "limit"), [("", "no limit"), ("max_attempts: 5", "the limit 5")])
def test_a_limit_that_the_policy_overrides(tmp_path: Path, more: str, limit: str) -> None:
    policy = f"restart_policy: {{condition: on-failure, {more}}}"
    assert warnings(tmp_path, f"restart: 'on-failure:3', deploy: {{{policy}}}") == [
        (
            f"`restart` has no effect on seed: `deploy.restart_policy` applies, with {limit}",
            "Write `max_attempts: 3` there, or remove one of them.",
        )
    ]


@pytest.mark.parametrize("value", ['"n1"', "n1,n2", "n1 n2", "db*", "n1|n2"])
def test_an_exclusion_that_is_read_as_one_name(tmp_path: Path, value: str) -> None:
    text = f"'node.name != {value}'"
    assert warnings(tmp_path, f"deploy: {{placement: {{constraints: [{text}]}}}}") == [
        (
            f"{text} may exclude no node: everything after `!=` is one literal value",
            "Write one constraint for each value, without quotes or `*` in it.",
        )
    ]


@pytest.mark.parametrize(
    "settings",
    [
        "restart: unless-stopped, deploy: {restart_policy: {delay: 5s}}",
        "restart: '', deploy: {restart_policy: {condition: none}}",
        (
            "restart: 'on-failure:03', deploy: {restart_policy: "
            "{condition: on-failure, max_attempts: 3}}"
        ),
        "restart: on-failure, deploy: {restart_policy: {condition: on-failure, max_attempts: 3}}",
        "restart: always, pre_start: [{command: migrate}]",
        "deploy: {placement: {constraints: [node.name != n1, node.labels.city != New York]}}",
        "deploy: {placement: {constraints: ['node.name in n1, n2', 'node.name =~ n.*']}}",
    ],
)
def test_settings_that_apply_get_no_warning(tmp_path: Path, settings: str) -> None:
    assert warnings(tmp_path, settings) == []
