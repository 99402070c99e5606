"""`env_file: .env` gives a container values that `.env.staging` replaces only for the manifest."""

import pytest

from orb.manifest import load

WARNING = "`env_file` gives 'DB, KEY' the values of .env, not of .env.staging"


@pytest.mark.parametrize(
    ("service", "environment", "expected"),
    [
        ("env_file: .env", "staging", [WARNING]),
        ("env_file: [{path: ./.env}]", "staging", [WARNING]),
        ("env_file: .env, environment: [DB, 'KEY=${KEY}']", "staging", []),
        ("env_file: [.env, .env.staging]", "staging", []),
        ("env_file: [.env.staging, .env]", "staging", [WARNING]),
        ("env_file: [.env, other.env]", "staging", []),
        ("env_file: .env", "prod", []),
        ("env_file: .env", "default", []),
    ],
)
def test_it_gets_a_warning(tmp_path, service, environment, expected):
    (tmp_path / ".env").write_text("DB=live\nKEY=live\nSAME=1\n")
    (tmp_path / ".env.staging").write_text("DB=test\nKEY=test\nSAME=1\nMORE=1\n")
    (tmp_path / "other.env").write_text("DB=a\nKEY=b\n")
    (path := tmp_path / "compose.yaml").write_text(f"services: {{web: {{image: i, {service}}}}}")
    found = load([path], environment={}, target_environment=environment)
    assert [one.message for one in found.warnings] == expected
