"""Artificial loads of many shapes, for simulations of autoscaling.

Create them with: python -m bench.loads DIRECTORY --seeds 1 2 3

Each file has the columns `timestamp` and `value` for two weeks, in steps of 5 minutes. The same
seed creates the same files.
"""

import argparse
import csv
from collections.abc import Callable
from datetime import datetime, timedelta
from math import cos, exp, pi
from pathlib import Path
from random import Random
from typing import Final

STEP_S: Final = 300
HOUR: Final = 3_600 // STEP_S
DAY: Final = 24 * HOUR
POINTS: Final = 14 * DAY
BEGAN: Final = datetime.fromisoformat("2024-01-01")

Load = list[float]


def day(chance: Random) -> Load:
    """Users in one part of the world: many in the evening, few at night."""
    depth, peak, spread = chance.uniform(0.3, 0.9), chance.randrange(DAY), chance.uniform(0, 0.1)
    base = [1_000 * (1 + depth * cos(2 * pi * (at - peak) / DAY)) for at in range(POINTS)]
    return [value * exp(chance.gauss(0, spread)) for value in base]


def week(chance: Random) -> Load:
    """Busy working days and quieter weekends."""
    first, quiet = chance.randrange(7), chance.uniform(0.3, 0.8)
    return [
        value * (quiet if (at // DAY + first) % 7 >= 5 else 1)
        for at, value in enumerate(day(chance))
    ]


def office(chance: Random) -> Load:
    """Users arrive within an hour, have lunch, and leave."""
    came, hours, spread = chance.uniform(7, 9), chance.uniform(8, 10), chance.uniform(0.02, 0.15)
    load = []
    for at in range(POINTS):
        since = at % DAY / HOUR - came
        here = min(1.0, max(0.0, since)) * min(1.0, max(0.0, hours - since))
        lunch = 0.7 if 4 < since < 5 else 1.0
        load.append((200 + 1_000 * here * lunch) * exp(chance.gauss(0, spread)))
    return load


def news(chance: Random) -> Load:
    """A daily curve with short peaks of interest."""
    load, often = day(chance), chance.uniform(2, 8) / DAY
    return _with_bursts(load, chance, often=often, height=(1, 6), fades=(3, 3 * HOUR))


def opening(chance: Random) -> Load:
    """Ticket sales or a game: once or twice a day, many times the usual load within a moment."""
    load = [value / 3 for value in day(chance)]
    return _with_bursts(load, chance, often=1.5 / DAY, height=(5, 20), fades=(2, HOUR))


def steps(chance: Random) -> Load:
    """Constant levels for hours, with jumps between them."""
    spread, load = chance.uniform(0, 0.04), Load()
    while len(load) < POINTS:
        level = 1_000 * chance.uniform(0.3, 2.5)
        length = chance.randint(HOUR // 2, 8 * HOUR)
        load += [level * exp(chance.gauss(0, spread)) for _ in range(length)]
    return load[:POINTS]


def ramps(chance: Random) -> Load:
    """Straight up or down for hours."""
    load, level = Load(), 1_000.0
    while len(load) < POINTS:
        then, length = 1_000 * chance.uniform(0.1, 3), chance.randint(HOUR // 2, 6 * HOUR)
        load += [level + (then - level) * at / length for at in range(length)]
        level = then
    return load[:POINTS]


def batch(chance: Random) -> Load:
    """A nightly job that runs for hours, and smaller jobs every hour or few hours."""
    began, hours = chance.randrange(DAY), chance.uniform(1, 4)
    high, every, small = chance.uniform(3, 10), chance.randint(1, 4) * HOUR, chance.uniform(0.2, 2)
    spread = chance.uniform(0, 0.1)
    load = []
    for at in range(POINTS):
        nightly = high if (at - began) % DAY < hours * HOUR else 0
        hourly = small if at % every < 3 else 0
        load.append(500 * (1 + nightly + hourly) * exp(chance.gauss(0, spread)))
    return load


def spikes(chance: Random) -> Load:
    """A constant load with single values several times as high."""
    often, spread = chance.uniform(0.01, 0.06), chance.uniform(0.02, 0.2)
    return [
        1_000
        * exp(chance.gauss(0, spread))
        * (chance.uniform(2, 6) if chance.random() < often else 1)
        for _ in range(POINTS)
    ]


def noise(chance: Random) -> Load:
    """Random values around a constant level."""
    spread = chance.uniform(0.1, 0.6)
    return [1_000 * exp(chance.gauss(0, spread)) for _ in range(POINTS)]


def counts(chance: Random) -> Load:
    """Few events, counted individually, around a daily curve."""
    mean = chance.uniform(3, 60)
    return [_poisson(chance, mean * value / 1_000) for value in day(chance)]


def mentions(chance: Random) -> Load:
    """Events that cause others, so that they occur in clusters."""
    mean, follow, more = chance.uniform(5, 50), chance.uniform(0.3, 0.8), 0.0
    load = Load()
    for value in day(chance):
        own = mean * (1 - follow) * value / 1_000
        more = _poisson(chance, own * chance.expovariate(1) + follow * more)
        load.append(more)
    return load


def quiet(chance: Random) -> Load:
    """Hardly any use: most values are zero."""
    often = chance.uniform(0.02, 0.3)
    return [_poisson(chance, often) for _ in range(POINTS)]


def mixture(chance: Random) -> Load:
    """Two or three of the others at once, with the same average each."""
    kinds = chance.sample(sorted(SHAPES.keys() - {"mixture"}), chance.randint(2, 3))
    loads = [SHAPES[kind](chance) for kind in kinds]
    means = [sum(load) / POINTS for load in loads]
    return [
        1_000 * sum(map(_ratio, values, means, strict=False)) for values in zip(*loads, strict=True)
    ]


SHAPES: Final[dict[str, Callable[[Random], Load]]] = {
    shape.__name__: shape
    for shape in (
        day,
        week,
        office,
        news,
        opening,
        steps,
        ramps,
        batch,
        spikes,
        noise,
        counts,
        mentions,
        quiet,
        mixture,
    )
}


def _ratio(value: float, mean: float) -> float:
    return value / mean


def _with_bursts(
    load: Load, chance: Random, *, often: float, height: tuple[float, float], fades: tuple[int, int]
) -> Load:
    """Add jumps of *height* times the average that fade over so many values."""
    mean, more, keeps = sum(load) / len(load), 0.0, 0.0
    found = Load()
    for value in load:
        more *= keeps
        if chance.random() < often:
            more += mean * chance.uniform(*height)
            keeps = exp(-1 / chance.uniform(*fades))
        found.append(value + more)
    return found


def _poisson(chance: Random, mean: float) -> float:
    """A random number of events with the average *mean*."""
    count, at = 0, chance.expovariate(1)
    while at < mean:
        count, at = count + 1, at + chance.expovariate(1)
    return float(count)


def write(directory: Path, shape: str, seed: int, step_s: int = STEP_S) -> Path:
    """Write the file for a shape and a seed; return its path."""
    path = directory / f"{shape}-{seed}-{step_s}.csv"
    load = SHAPES[shape](Random(f"{shape} {seed}"))  # noqa: S311 - the same load each time
    with path.open("w", newline="") as file:
        rows = csv.writer(file)
        rows.writerow(("timestamp", "value"))
        for number, value in enumerate(load):
            rows.writerow((BEGAN + timedelta(seconds=number * step_s), round(value, 2)))
    return path


def main() -> None:
    """Write a file for each shape and seed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--seeds", type=int, nargs="+", default=[1])
    parser.add_argument("--step", type=int, default=STEP_S, help="seconds between two points")
    given = parser.parse_args()
    given.directory.mkdir(parents=True, exist_ok=True)
    for shape in SHAPES:
        for seed in given.seeds:
            print(write(given.directory, shape, seed, given.step))


if __name__ == "__main__":
    main()
