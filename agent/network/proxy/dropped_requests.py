"""Answers 502 if a task drops a request that must not be repeated, as HAProxy 3 does. Pure.

HAProxy 2.6 does so only for the first request of a connection of HTTP/1. Otherwise it logs nothing,
and signals that the request was not processed, so the client sends it again. Only `tcp-response`
rules run before that decision.
"""

from collections.abc import Iterator
from typing import Final

ACTION: Final = """
core.register_action("dropped", { "tcp-res" }, function(txn)
  if txn.req:may_recv() and not txn.res:may_recv() then
    txn:done({
      status = 502,
      reason = "Bad Gateway",
      headers = { ["content-type"] = { "text/plain" } },
      body = "The service has given no valid answer.\\n",
    })
  end
  return act.CONTINUE
end, 0)
"""
"""The task is not to blame if the client has left: a service on demand then closes both sides."""


def rules(timeout_ms: int) -> Iterator[str]:
    """The rules of a backend that sends such requests on new connections. They wait for the first
    byte of the answer, but leave the backend's timeout to HAProxy."""
    yield f"    tcp-response inspect-delay {timeout_ms - 1_000}"
    yield "    tcp-response content accept if !{ var(txn.fresh) -m found }"
    yield "    tcp-response content accept if { var(txn.is_first) -m bool }"
    yield "    tcp-response content accept if { res.len gt 0 }"
    yield "    tcp-response content lua.dropped"
    yield "    http-request set-var(txn.is_first) http_first_req"
