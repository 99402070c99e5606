"""The SDK's client, without the settings of the machine that would break it."""

from typing import Any, Final

import docker

DEFAULT_DETACH_KEYS: Final = "ctrl-p,ctrl-q"


class DirectClient(docker.APIClient):
    """Ignores `http_proxy`: a proxy for the web does not reach the engine, and must not see the
    environment of tasks. Looking for one also takes a fifth of the time of each call."""

    def request(self, method: Any, url: Any, *args: Any, **kwargs: Any) -> Any:
        """Send a request without a proxy, and with a timeout for pulls."""
        self.trust_env = False  # here, because the constructor already asks for the version
        if url.endswith("/images/create"):  # the SDK would wait for ever
            kwargs["timeout"] = self.timeout
        return super().request(method, url, *args, **kwargs)

    def exec_create(self, *args: Any, **kwargs: Any) -> Any:
        """Prepare a command in a container."""
        if not kwargs.get("tty"):  # a mistake in `detachKeys` would fail every health check
            kwargs["detach_keys"] = DEFAULT_DETACH_KEYS
        return super().exec_create(*args, **kwargs)

    @property
    def _general_configs(self) -> dict[str, object]:
        """`config.json` without its logins: the constructor would fail for an empty one."""
        return {"auths": {}, **self._settings}

    @_general_configs.setter
    def _general_configs(self, config: object) -> None:
        found = config if isinstance(config, dict) else {}
        headers, keys = _headers(found.get("HttpHeaders")), found.get("detachKeys")
        settings = {"HttpHeaders": headers, "detachKeys": keys}
        self._settings = {key: value for key, value in settings.items() if value}


def _headers(said: object) -> dict[str, bytes]:
    """`HttpHeaders` as Docker's program sends them: trimmed, in UTF-8, and without replacing the
    type of a request."""
    return {
        name: value.encode(errors="replace").strip()
        for name, value in (said.items() if isinstance(said, dict) else ())
        if isinstance(value, str) and name.lower() != "content-type"
    }
