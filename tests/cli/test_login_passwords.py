"""A login that is too long is called so, and not damaged."""


def test_a_login_that_is_too_long_is_refused(orbctl, cluster):
    result = orbctl("registry", "login", "reg.example", "-u", "me", given="a" * 20_000)
    assert (result.exit_code, result.stderr.splitlines()[0], cluster.asked("SetSecret")) == (
        2,
        "error: the user name and the password are longer than 16 KiB",
        [],
    )
