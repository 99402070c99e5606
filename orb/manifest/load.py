"""Loads an app from files: read, parse, insert variables, merge, interpret, check."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from orb.manifest import app_names
from orb.manifest.advice import advise
from orb.manifest.app import (
    check_dependencies,
    note_defaults,
    read_app,
)
from orb.manifest.assemble import Assembly, Origin, folder_of, services_in
from orb.manifest.build_spec import BuildSpec
from orb.manifest.contents import Given
from orb.manifest.context import Context
from orb.manifest.diagnostics import (
    Declared,
    Diagnostic,
    ManifestError,
    NoManifest,
    Place,
    Problems,
    Severity,
)
from orb.manifest.dotted_names import without_dots
from orb.manifest.files import (
    NAMES,
    STANDARD_INPUT,
    Files,
    called_default,
    compose_overrides,
    is_folder,
    manifest_in,
    other_manifests,
    overrides,
    warn_of_left_override,
    warn_of_misnamed,
)
from orb.manifest.listed_files import listed_in, why_partial
from orb.manifest.merge import once, without_directives
from orb.manifest.nodes import MapNode, Node
from orb.manifest.overridden import refuse_other_values
from orb.manifest.pre_start import with_jobs
from orb.manifest.proxy_suggestions import Suggestion, note_proxied
from orb.manifest.unread_overrides import unread_override
from orb.manifest.variable_files import note_ignored, read_variables
from orb.spec import DEFAULT_ENVIRONMENT, AppSpec
from orb.validate import findings

FALLBACK_NAME: Final = app_names.FALLBACK_NAME

_WITHOUT_FOLDER = (
    "Unlike in Compose, `${PWD}/data` is then `/data`, as under `sudo`. Write `./data`; if the app "
    "has already run, move its data there."
)
"""Filling in the variable would move the binds of running apps to empty folders."""


@dataclass(frozen=True, slots=True)
class Loaded:
    """An app, with the remarks about its manifest."""

    app: AppSpec
    warnings: tuple[Diagnostic, ...] = ()
    """Settings that have no effect, or a different one than in Compose."""
    notes: tuple[Diagnostic, ...] = ()
    """Defaults and interpretations worth mentioning."""
    files: tuple[Path, ...] = ()
    """The manifests, the first one first."""
    given: Given = field(default_factory=lambda: Given(Problems(), Files(Problems())))
    """The configs and secrets."""
    builds: Mapping[str, BuildSpec] = field(default_factory=dict)
    """The build settings by service."""
    image_places: Mapping[str, Place] = field(default_factory=dict)
    """The place of each service's `image` or `build`."""
    defaults: tuple[Diagnostic, ...] = ()
    """The part of *notes* that concerns pure defaults."""
    unselected: tuple[str, ...] = ()
    """Services that no enabled profile selects."""
    named_after: Path | None = None
    """The folder that gave the app its name; None: a user has chosen it."""
    suggested: Mapping[str, Suggestion] = field(default_factory=dict)
    """Suggested replacements for labels that Orb does not read, by service."""
    reserving: tuple[str, ...] = ()
    """Services whose manifest reserves CPUs."""
    profiles: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The profiles by service, also of unselected ones."""
    listed_profiles: tuple[str, ...] = ()
    """The profiles of COMPOSE_PROFILES."""
    whole: Loaded | None = None
    """The manifest with all services, if this one is limited to some."""
    all_profiles: Loaded | None = None
    """The manifest with all profiles, if that was needed to choose some."""
    unselected_links: Mapping[str, tuple[tuple[str, str], ...]] = field(default_factory=dict)
    """For each unselected service, its linked services with their additional names."""
    why_partial: str = ""
    """Why the app may have services of other files; empty if nothing says so."""
    stated_modes: tuple[tuple[str, str], ...] = ()
    """The service and the path of each config and secret with a `mode`."""
    lacks_file: str = ""
    """The name of the file for the variables of the target environment, if it does not exist."""
    usual_values: Mapping[str, str] = field(default_factory=dict, repr=False)
    """Then the variables from `.env`, which apply instead."""
    origin: str = ""
    """In the output of `orbctl config`: the project whose folder has named the app."""

    @property
    def remarks(self) -> tuple[Diagnostic, ...]:
        """The warnings and notes for users."""
        return (*self.warnings, *(each for each in self.notes if each not in self.defaults))

    @property
    def contents(self) -> tuple[bytes, ...]:
        """The contents of configs and secrets to send with the app."""
        return tuple(self.given.contents.values())


def load(
    paths: Sequence[Path],
    *,
    environment: Mapping[str, str],
    project_name: str | None = None,
    profiles: Sequence[str] = (),
    target_environment: str = DEFAULT_ENVIRONMENT,
    here: bool = False,
) -> Loaded:
    """Load the app that *paths* describe; later files override earlier ones.

    A folder stands for the manifest in it, and `-` for standard input. Without paths, the files of
    COMPOSE_FILE are used, else the manifest in the current folder or the nearest one above it.
    *environment* is that of the process: variables come from there and from `.env`. An override
    file for *target_environment* next to the first file applies. The app's name is *project_name*,
    else COMPOSE_PROJECT_NAME, else the one in the file, else that of its folder. *here*: this
    machine is the only node. Raises ManifestError with all errors in all of the files.
    """
    files = Files(problems := Problems())
    listed = paths or _listed(environment, target_environment, files, problems)
    manifests = _manifests(listed, target_environment, problems)
    folders = (folder := folder_of(manifests[0]), *(() if paths else (Path(),)))
    variables = read_variables(folders, target_environment, environment, files, problems)
    partial = why_partial(() if listed else manifests, variables, target_environment, problems)
    documents = _documents(assembly := Assembly(files, problems), manifests)
    asked = project_name or variables.get("COMPOSE_PROJECT_NAME")
    name, named_after = app_names.chosen(assembly, documents, variables, asked, folder)
    variables = {**variables, "COMPOSE_PROJECT_NAME": name}
    origin = Origin(folder, variables, (manifests[0].absolute(),))
    app_names.warn_of_folder(named_after, manifests[0], environment, problems)
    root = _assembled(assembly, documents, origin, name, named_after)
    context = _context(assembly, folder, variables, target_environment, here=here)
    app, suggested = _interpreted(name, root, profiles, context) if documents else (None, {})
    refuse_other_values(context, environment, keeps_name=name in {project_name, assembly.name})
    problems.raise_errors()
    if app is None:
        raise ManifestError([])
    partial = unread_override(manifests, target_environment, app, context) or partial
    return Loaded(
        app,
        problems.of(Severity.WARNING),
        problems.of(Severity.NOTE),
        manifests,
        context.given,
        context.builds,
        _image_places(app, context),
        context.defaults,
        tuple(context.disabled),
        named_after,
        suggested,
        tuple(context.reserving),
        context.profiles,
        _listed_profiles(variables),
        unselected_links=context.unselected_links,
        why_partial=partial,
        stated_modes=tuple(context.stated_modes),
        lacks_file=(lacks := _lacking_file(folders, target_environment, environment)),
        usual_values=_usual_values(variables, environment) if lacks else {},
        origin="" if asked else context.origin,
    )


def _interpreted(
    name: str, root: Node, profiles: Sequence[str], context: Context
) -> tuple[AppSpec, Mapping[str, Suggestion]]:
    """The checked app, and replacements for labels that Orb does not read."""
    wanted = profiles or _listed_profiles(context.variables)
    app = _checked(read_app(name, root, wanted, context), context)
    return app, note_proxied(app, root, context)


def _lacking_file(folders: Sequence[Path], target: str, environment: Mapping[str, str]) -> str:
    name = f".env.{target}"
    is_expected = target != DEFAULT_ENVIRONMENT and not environment.get("COMPOSE_ENV_FILES")
    return name if is_expected and not any(os.path.lexists(one / name) for one in folders) else ""


def _usual_values(variables: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, str]:
    names = (name for name in variables if not (name in environment or name.startswith("COMPOSE_")))
    return {name: variables[name] for name in names if variables[name]}


def asked_name(environment: Mapping[str, str], target_environment: str, problems: Problems) -> str:
    """COMPOSE_PROJECT_NAME in a folder without a manifest; empty if it is not set."""
    variables = read_variables(
        (Path(),), target_environment, environment, Files(problems), problems
    )
    return variables.get("COMPOSE_PROJECT_NAME", "")


def listed_manifests(environment: Mapping[str, str]) -> tuple[Path, ...]:
    """The files that COMPOSE_FILE selects in the current folder."""
    problems = Problems()
    return _listed(environment, DEFAULT_ENVIRONMENT, Files(problems), problems)


def _context(
    assembly: Assembly, folder: Path, variables: Mapping[str, str], target: str, *, here: bool
) -> Context:
    problems, files = assembly.problems, assembly.files
    given, scopes, named = Given(problems, files), assembly.scopes, assembly.named
    context = Context(
        problems, files, folder.absolute(), variables, given, scopes, here=here, named=named
    )
    if target != DEFAULT_ENVIRONMENT:
        context.own_file = context.path(f".env.{target}")
    return context


def _documents(assembly: Assembly, manifests: Sequence[Path]) -> list[MapNode]:
    documents = assembly.documents(manifests)
    if not documents and not assembly.problems.has_errors:
        assembly.problems.error(Place(str(manifests[0])), "the file is empty")
    return documents


def _listed_profiles(variables: Mapping[str, str]) -> tuple[str, ...]:
    """The profiles of COMPOSE_PROFILES. As in Compose, profiles of the command line replace
    them."""
    names = (name.strip() for name in variables.get("COMPOSE_PROFILES", "").split(","))
    return tuple(name for name in names if name)


def _image_places(app: AppSpec, context: Context) -> dict[str, Place]:
    places = {}
    for service in app.services:
        path = ("services", service.name)
        keys = [(*path, key) for key in ("image", "build") if (*path, key) in context.marks]
        places[service.name] = context.place(keys[0] if keys else path)
    return places


def _listed(
    environment: Mapping[str, str], target_environment: str, files: Files, problems: Problems
) -> tuple[Path, ...]:
    """The files of COMPOSE_FILE, from the environment or from `.env` of the current folder."""
    return listed_in(read_variables((Path(),), target_environment, environment, files, problems))


def _manifests(
    paths: Sequence[Path], target_environment: str, problems: Problems
) -> tuple[Path, ...]:
    """The files to read. Raises ManifestError if there are none."""
    found: list[Path] = []
    for path in paths or (_nearest_folder(),):
        manifest = manifest_in(path) if path != STANDARD_INPUT and is_folder(path) else path
        if manifest is None:
            remedy = f"Name a file with -f, or create one of {', '.join(NAMES[:4])}."
            problems.error(Place(str(path)), "there is no manifest in this folder", remedy)
        else:
            found.append(manifest)
    if not paths and not found:
        raise NoManifest(problems.of(Severity.ERROR))
    problems.raise_errors()
    was_found = len(found) == 1 and tuple(found) != tuple(paths)
    for other in other_manifests(found[0]) if was_found else ():
        how = "unlike" if found[0].name == "docker-compose.yaml" else "as"
        message = f"this file is ignored, {how} in Compose, because {found[0].name} exists too"
        problems.warn(Place(str(other)), message, "Keep one of them, or name one with -f.")
    more = overrides(found[0], target_environment, found=was_found, problems=problems)
    for other in compose_overrides(found[0])[1:] if was_found else ():
        if more and target_environment == DEFAULT_ENVIRONMENT:
            message = f"this file is ignored, as in Compose, because {more[0].name} exists too"
            problems.warn(Place(str(other)), message, "Keep one of them, or name all with -f.")
    if target_environment == DEFAULT_ENVIRONMENT:
        note_ignored(called_default(found[0]), found, "-f", problems)
        warn_of_left_override(found[0], problems, found=was_found)
    warn_of_misnamed(found, target_environment, problems)
    return (*found, *_unnamed(more, found, problems))


def _unnamed(more: Sequence[Path], found: Sequence[Path], problems: Problems) -> list[Path]:
    """The overrides that are not among the *found* files, and so come after all of them."""
    named = {path.absolute() for path in found}
    unnamed = [path for path in more if path.absolute() not in named]
    for path in unnamed if len(found) > 1 else ():
        message = f"this file is merged last: it overrides {found[-1]}"
        problems.warn(Place(str(path)), message, "Name it with -f to choose the order.")
    return unnamed


def _nearest_folder() -> Path:
    """The current folder, or the nearest one above it that has a manifest."""
    if manifest_in(Path()):
        return Path()
    return next((each for each in Path().absolute().parents if manifest_in(each)), Path())


def _assembled(
    assembly: Assembly,
    documents: Sequence[MapNode],
    origin: Origin,
    name: str,
    named_after: Path | None,
) -> Node:
    """The combined tree of all files; reports variables that are not set."""
    problems = assembly.problems
    is_readable = not problems.has_errors
    root = assembly.model(documents, origin)
    for unset, place in assembly.unset.items():
        message = f"the variable {unset} is not set: its value is empty"
        usual = f"Set it, or write `${{{unset}:-default}}`."
        problems.warn(place, message, _WITHOUT_FOLDER if unset == "PWD" else usual)
    plain = root and without_directives(root)
    if not isinstance(plain, MapNode):
        return MapNode(Place("."))
    whole = with_jobs(without_dots(once(plain, problems), problems), problems)
    if is_readable:
        problems.declared = Declared(name, frozenset(services_in(whole)), named_after)
    return whole


def _checked(app: AppSpec, context: Context) -> AppSpec:
    if not app.services:
        return app
    app = check_dependencies(app, context)
    for finding in findings(app):
        context.problems.error(context.place(finding.steps), finding.message, finding.remedy)
    advise(app, context)
    before = context.problems.of(Severity.NOTE)
    note_defaults(app, context)
    notes = context.problems.of(Severity.NOTE)
    context.defaults = tuple(each for each in notes if each not in before)
    return app
