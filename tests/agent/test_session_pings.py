"""The answer to a ping waits behind the server's data, so data must not cause a ping."""

import asyncio

import grpc

from agent.link import _SESSION_OPTIONS, WINDOW_BYTES

DATA, HEADERS, SETTINGS, PING = 0, 1, 4, 6
ACK, END_HEADERS, PREFACE_BYTES = 1, 4, 24
INITIAL_WINDOW = b"\0\4"
STATUS_OK = b"\x88"


def frame(kind, flags, stream, body=b""):
    return len(body).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + body


async def frames_of_client(reader, writer):
    """Answer a call of HTTP/2 with a message; return all that came until the client replied."""
    frames = []
    await reader.readexactly(PREFACE_BYTES)
    writer.write(frame(SETTINGS, 0, 0) + frame(SETTINGS, ACK, 0))
    while not frames or frames[-1][0] != DATA:
        head = await reader.readexactly(9)
        frames.append((head[3], await reader.readexactly(int.from_bytes(head[:3]))))
        if head[3] == HEADERS:
            message = (10_000).to_bytes(5) + bytes(10_000)
            writer.write(frame(HEADERS, END_HEADERS, 1, STATUS_OK) + frame(DATA, 0, 1, message))
    return frames


def test_a_session_has_a_wide_window_without_pings_that_measure_the_link():
    async def client(call):
        await call.read()
        await call.write(b"read")

    async def story():
        accepted = asyncio.Queue()
        server = await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), "127.0.0.1", 0)
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        options = [one for one in _SESSION_OPTIONS if one[0] != "grpc.keepalive_time_ms"]
        async with asyncio.timeout(60), grpc.aio.insecure_channel(address, options) as channel:
            call = channel.stream_stream("/test/Call")()
            reader, writer = await accepted.get()
            server.close()
            frames, _ = await asyncio.gather(frames_of_client(reader, writer), client(call))
        writer.close()
        return frames

    frames = asyncio.run(story())
    assert [body for kind, body in frames if kind == PING] == []
    assert INITIAL_WINDOW + WINDOW_BYTES.to_bytes(4) in frames[0][1]
