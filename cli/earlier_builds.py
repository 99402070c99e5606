"""Checks earlier builds before they are deployed: all environments share the names of images, so
the last build may be that of another one."""

import contextlib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from cli import engine
from cli.build_records import BuildRecord, Purpose, read_records, settings_of
from cli.image_choice import Pin, RunningImage, normal_name
from cli.queries import ImageQuestion
from cli.screen import note
from orb.errors import Conflict, Unavailable
from orb.images import is_identity, short

if TYPE_CHECKING:
    from orb.manifest import Loaded


class _Foreign(NamedTuple):
    """A build for another environment."""

    built_for: str
    differences: Sequence[str]
    """The settings that differ here."""
    instead: RunningImage | None
    """The image that runs, if it can stay."""

    @property
    def why(self) -> str:
        """What is wrong with the build, as the end of a sentence."""
        names = ", ".join(self.differences)
        other = f", with other settings ({names})" if names else ""
        return f"was made for {self.built_for}{other}"


class EarlierBuilds:
    """The builds of this machine, as seen by a command for *purpose*."""

    def __init__(
        self, at: str, loaded: Loaded, purpose: Purpose, running: Mapping[str, RunningImage]
    ) -> None:
        self._at = at
        self._purpose = purpose
        self._running = running
        self._selected = [running.get(one.name) for one in loaded.app.services]
        """The running images of the services that the command changes."""
        self._records = read_records()
        self._settings: dict[str, dict[str, Mapping[str, str]]] = {}
        """Those of the manifest, by the names of the image and the service."""
        self._builders = {
            one.name: normal_name(one.task.container.image)
            for one in loaded.app.services
            if one.name in loaded.builds
        }
        """The images of the services with `build` that the command changes."""
        whole = loaded.all_profiles or loaded.whole or loaded
        self._may_lack_builds = bool(whole.unselected)
        for service in whole.app.services:
            if (build := whole.builds.get(service.name)) is not None:
                for name in map(normal_name, (service.task.container.image, *build.tags)):
                    self._settings.setdefault(name, {})[service.name] = settings_of(build, whole)

    def checked(
        self, found: Mapping[ImageQuestion, Pin], *, only_look: bool
    ) -> dict[ImageQuestion, Pin]:
        """The running images that a preview shows in place of *found* ones; warns of doubts.

        A build with the same settings is deployed: people promote what they have tested. If one has
        other settings, none is, or the app would get only a part of the other version. That raises
        Conflict: a pipeline must not succeed with the old image. A preview goes on, because `apply
        --build` may follow.
        """
        foreign = {each: one for each, pin in found.items() if (one := self._check(each, pin))}
        unfit = {each: one for each, one in foreign.items() if one.differences and one.instead}
        if unfit and not only_look:
            raise self._refusal(unfit)
        kept = {}
        for question, one in foreign.items():
            if unfit and (instead := one.instead):
                platform = instead.platform if is_identity(instead.digest) else ""
                kept[question] = Pin(instead.digest, platform, is_shadowed=True)
                note(
                    f"warning: {question.image}: this plan keeps the image that runs, because the "
                    f"last build {one.why}. `apply` needs `--build` or `--from-here`"
                )
            else:
                how = self._how(question)
                note(f"warning: {question.image}: using a build that {one.why}; {how}")
        return kept

    def _how(self, question: ImageQuestion) -> str:
        """How the environment gets a build of its own."""
        environment = self._purpose.environment
        if self._may_lack_builds or normal_name(question.image) in self._settings:
            return f"`apply --build` builds it for {environment}"
        return f"if {environment} needs another one, give it its own tag or `build`"

    def _refusal(self, unfit: Mapping[ImageQuestion, _Foreign]) -> Conflict:
        lines = (f"{each.image}: the last build {one.why}" for each, one in unfit.items())
        return Conflict(
            "\n".join(dict.fromkeys(lines)),
            remedy=(
                f"nothing was changed. `apply --build` builds for {self._purpose.environment}, and "
                "`--from-here` takes that build anyway. `apply --no-deps SERVICE` changes only a "
                "service with another image"
            ),
        )

    def _check(self, question: ImageQuestion, pin: Pin) -> _Foreign | None:
        """The build, if it is foreign and new here. Warns if it replaces that of a colleague."""
        name = normal_name(question.image)
        runs = [one for one in self._running.values() if one.name == name]
        others = [one for one in runs if not pin.is_same(one.digest)]
        if (runs and not others) or (record := self._record(name, pin.digest)) is None:
            return None
        is_foreign = record.purpose != self._purpose and others == runs
        if name not in self._settings:  # another profile or an override file may build it
            is_own = is_foreign and record.purpose.app == self._purpose.app
            return _Foreign(self._named(record), [], None) if is_own else None
        if is_foreign:
            differences = min(map(record.differences, self._settings[name].values()), key=len)
            usable = (one for one in runs if "@" in one.digest or one.suits(question))
            return _Foreign(self._named(record), differences, next(usable, None))
        self._warn_of_other_settings(question, pin, record)
        replaced = (one for one in others if one in self._selected)
        newer = [one for one in replaced if not self._record(name, one.digest)]
        if pin.local and newer:
            note(
                f"warning: {question.image}: the last build of this machine replaces "
                f"{short(newer[0].digest)}, which was built elsewhere and may be newer; "
                "`apply --build` builds the present files"
            )
        return None

    def _warn_of_other_settings(self, question: ImageQuestion, pin: Pin, last: BuildRecord) -> None:
        """Warn if a service would get a build with other settings than its own. Another service,
        also of a profile that is not enabled, may build an image of the same name."""
        name = normal_name(question.image)
        for service in (one for one, image in self._builders.items() if image == name):
            has_it = service in self._running and pin.is_same(self._running[service].digest)
            differing = last.differences(self._settings[name].get(service, last.settings))
            if differing and not has_it:
                note(
                    f"warning: {service} gets a build of {question.image} with other settings "
                    f"({', '.join(differing)}); `apply --build` builds its own. If another service "
                    "builds this name too, give each its own `image`"
                )

    def _record(self, name: str, digest: str) -> BuildRecord | None:
        """The record of an image, also by its digest in a registry."""
        if not is_identity(digest) and any(name == known for known, _ in self._records):
            with contextlib.suppress(Unavailable):
                if local := engine.image(self._at, digest):
                    digest = local.identity
        return self._records.get((name, digest))

    def _named(self, record: BuildRecord) -> str:
        cluster, environment, app = record.purpose
        of_app = "" if app == self._purpose.app else f"the app {app} in "
        where = (
            "" if cluster == self._purpose.cluster else f" of another cluster ({record.context})"
        )
        return f"{of_app}the environment {environment}{where}"
