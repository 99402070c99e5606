"""`rename` asks first, and shows the warnings of the servers."""


def test_a_node_is_renamed_only_with_consent(orbctl, cluster) -> None:
    assert (orbctl("rename", "n3", "db1").exit_code, cluster.asked("RenameNode")) == (1, [])
    result = orbctl("rename", "n3", "db1", "-y")
    assert [(one.node, one.name) for one in cluster.asked("RenameNode")] == [("n3", "db1")]
    assert (result.exit_code, result.stderr) == (0, "warning: of the servers\n")
    assert result.stdout.startswith("n3 is now called db1. `orbctl init --renew --node db1`")
