from orb.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Steering(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STEERING_UNSPECIFIED: _ClassVar[Steering]
    STEERING_PAUSE: _ClassVar[Steering]
    STEERING_RESUME: _ClassVar[Steering]
    STEERING_PROMOTE: _ClassVar[Steering]
    STEERING_FINISH: _ClassVar[Steering]

class Availability(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    AVAILABILITY_UNSPECIFIED: _ClassVar[Availability]
    AVAILABILITY_ACTIVE: _ClassVar[Availability]
    AVAILABILITY_CORDONED: _ClassVar[Availability]
    AVAILABILITY_DRAINING: _ClassVar[Availability]

class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    KIND_UNSPECIFIED: _ClassVar[Kind]
    KIND_STATUS: _ClassVar[Kind]
    KIND_NODES: _ClassVar[Kind]
    KIND_SERVICES: _ClassVar[Kind]
    KIND_REPLICAS: _ClassVar[Kind]
    KIND_RELEASES: _ClassVar[Kind]
    KIND_EVENTS: _ClassVar[Kind]
    KIND_CONFIGS: _ClassVar[Kind]
    KIND_SECRETS: _ClassVar[Kind]
    KIND_ENVIRONMENTS: _ClassVar[Kind]
    KIND_ROLLOUTS: _ClassVar[Kind]
    KIND_CERTIFICATES: _ClassVar[Kind]
STEERING_UNSPECIFIED: Steering
STEERING_PAUSE: Steering
STEERING_RESUME: Steering
STEERING_PROMOTE: Steering
STEERING_FINISH: Steering
AVAILABILITY_UNSPECIFIED: Availability
AVAILABILITY_ACTIVE: Availability
AVAILABILITY_CORDONED: Availability
AVAILABILITY_DRAINING: Availability
KIND_UNSPECIFIED: Kind
KIND_STATUS: Kind
KIND_NODES: Kind
KIND_SERVICES: Kind
KIND_REPLICAS: Kind
KIND_RELEASES: Kind
KIND_EVENTS: Kind
KIND_CONFIGS: Kind
KIND_SECRETS: Kind
KIND_ENVIRONMENTS: Kind
KIND_ROLLOUTS: Kind
KIND_CERTIFICATES: Kind

class ApplyRequest(_message.Message):
    __slots__ = ("environment", "spec", "reason", "expected_release", "client", "sequence", "contents", "origin", "take_over", "keys_known", "reserving")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_RELEASE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    KEYS_KNOWN_FIELD_NUMBER: _ClassVar[int]
    RESERVING_FIELD_NUMBER: _ClassVar[int]
    environment: str
    spec: _types_pb2.AppSpec
    reason: str
    expected_release: int
    client: str
    sequence: int
    contents: _containers.RepeatedScalarFieldContainer[bytes]
    origin: str
    take_over: bool
    keys_known: int
    reserving: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, environment: _Optional[str] = ..., spec: _Optional[_Union[_types_pb2.AppSpec, _Mapping]] = ..., reason: _Optional[str] = ..., expected_release: _Optional[int] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., contents: _Optional[_Iterable[bytes]] = ..., origin: _Optional[str] = ..., take_over: _Optional[bool] = ..., keys_known: _Optional[int] = ..., reserving: _Optional[_Iterable[str]] = ...) -> None: ...

class ApplyReply(_message.Message):
    __slots__ = ("app", "release", "changed", "changes")
    APP_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    app: str
    release: int
    changed: bool
    changes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, app: _Optional[str] = ..., release: _Optional[int] = ..., changed: _Optional[bool] = ..., changes: _Optional[_Iterable[str]] = ...) -> None: ...

class ScaleRequest(_message.Message):
    __slots__ = ("service", "replicas", "reason", "client", "sequence", "others")
    class OthersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    OTHERS_FIELD_NUMBER: _ClassVar[int]
    service: _types_pb2.ServiceKey
    replicas: int
    reason: str
    client: str
    sequence: int
    others: _containers.ScalarMap[str, int]
    def __init__(self, service: _Optional[_Union[_types_pb2.ServiceKey, _Mapping]] = ..., replicas: _Optional[int] = ..., reason: _Optional[str] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., others: _Optional[_Mapping[str, int]] = ...) -> None: ...

class UndoRequest(_message.Message):
    __slots__ = ("app", "release", "reason", "expected_release", "client", "sequence", "with_secrets", "services")
    APP_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_RELEASE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    WITH_SECRETS_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    app: _types_pb2.AppKey
    release: int
    reason: str
    expected_release: int
    client: str
    sequence: int
    with_secrets: bool
    services: _containers.RepeatedCompositeFieldContainer[_types_pb2.ServiceKey]
    def __init__(self, app: _Optional[_Union[_types_pb2.AppKey, _Mapping]] = ..., release: _Optional[int] = ..., reason: _Optional[str] = ..., expected_release: _Optional[int] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., with_secrets: _Optional[bool] = ..., services: _Optional[_Iterable[_Union[_types_pb2.ServiceKey, _Mapping]]] = ...) -> None: ...

class RestartRequest(_message.Message):
    __slots__ = ("app", "services", "reason", "client", "sequence")
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    app: _types_pb2.AppKey
    services: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    client: str
    sequence: int
    def __init__(self, app: _Optional[_Union[_types_pb2.AppKey, _Mapping]] = ..., services: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class SteerRequest(_message.Message):
    __slots__ = ("app", "wish", "client", "sequence", "expected_release")
    APP_FIELD_NUMBER: _ClassVar[int]
    WISH_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_RELEASE_FIELD_NUMBER: _ClassVar[int]
    app: _types_pb2.AppKey
    wish: Steering
    client: str
    sequence: int
    expected_release: int
    def __init__(self, app: _Optional[_Union[_types_pb2.AppKey, _Mapping]] = ..., wish: _Optional[_Union[Steering, str]] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., expected_release: _Optional[int] = ...) -> None: ...

class SteerReply(_message.Message):
    __slots__ = ("release", "changed", "services")
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    release: int
    changed: bool
    services: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, release: _Optional[int] = ..., changed: _Optional[bool] = ..., services: _Optional[_Iterable[str]] = ...) -> None: ...

class PlanRequest(_message.Message):
    __slots__ = ("apply", "undo", "delete", "checks_only")
    APPLY_FIELD_NUMBER: _ClassVar[int]
    UNDO_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    CHECKS_ONLY_FIELD_NUMBER: _ClassVar[int]
    apply: ApplyRequest
    undo: UndoRequest
    delete: _types_pb2.AppKey
    checks_only: bool
    def __init__(self, apply: _Optional[_Union[ApplyRequest, _Mapping]] = ..., undo: _Optional[_Union[UndoRequest, _Mapping]] = ..., delete: _Optional[_Union[_types_pb2.AppKey, _Mapping]] = ..., checks_only: _Optional[bool] = ...) -> None: ...

class PlanReply(_message.Message):
    __slots__ = ("plan",)
    PLAN_FIELD_NUMBER: _ClassVar[int]
    plan: _types_pb2.PlanView
    def __init__(self, plan: _Optional[_Union[_types_pb2.PlanView, _Mapping]] = ...) -> None: ...

class DeleteRequest(_message.Message):
    __slots__ = ("app", "client", "sequence")
    APP_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    app: _types_pb2.AppKey
    client: str
    sequence: int
    def __init__(self, app: _Optional[_Union[_types_pb2.AppKey, _Mapping]] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class DeleteReply(_message.Message):
    __slots__ = ("tasks",)
    TASKS_FIELD_NUMBER: _ClassVar[int]
    tasks: int
    def __init__(self, tasks: _Optional[int] = ...) -> None: ...

class SetAvailabilityRequest(_message.Message):
    __slots__ = ("node", "availability", "client", "sequence", "job_timeout_ms")
    NODE_FIELD_NUMBER: _ClassVar[int]
    AVAILABILITY_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    JOB_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    node: str
    availability: Availability
    client: str
    sequence: int
    job_timeout_ms: int
    def __init__(self, node: _Optional[str] = ..., availability: _Optional[_Union[Availability, str]] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., job_timeout_ms: _Optional[int] = ...) -> None: ...

class SetAvailabilityReply(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    def __init__(self, changed: _Optional[bool] = ...) -> None: ...

class SetLabelsRequest(_message.Message):
    __slots__ = ("node", "labels", "remove", "client", "sequence", "keep_databases")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NODE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    KEEP_DATABASES_FIELD_NUMBER: _ClassVar[int]
    node: str
    labels: _containers.ScalarMap[str, str]
    remove: _containers.RepeatedScalarFieldContainer[str]
    client: str
    sequence: int
    keep_databases: bool
    def __init__(self, node: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., remove: _Optional[_Iterable[str]] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., keep_databases: _Optional[bool] = ...) -> None: ...

class SetLabelsReply(_message.Message):
    __slots__ = ("changed", "warnings")
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, changed: _Optional[bool] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class SetTrustRequest(_message.Message):
    __slots__ = ("environment", "allow", "deny", "client", "sequence")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FIELD_NUMBER: _ClassVar[int]
    DENY_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    allow: _containers.RepeatedScalarFieldContainer[str]
    deny: _containers.RepeatedScalarFieldContainer[str]
    client: str
    sequence: int
    def __init__(self, environment: _Optional[str] = ..., allow: _Optional[_Iterable[str]] = ..., deny: _Optional[_Iterable[str]] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class SetTrustReply(_message.Message):
    __slots__ = ("changed", "allowed")
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    allowed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, changed: _Optional[bool] = ..., allowed: _Optional[_Iterable[str]] = ...) -> None: ...

class AddServerRequest(_message.Message):
    __slots__ = ("name", "client_address", "peer_address")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    name: str
    client_address: str
    peer_address: str
    def __init__(self, name: _Optional[str] = ..., client_address: _Optional[str] = ..., peer_address: _Optional[str] = ...) -> None: ...

class AddServerReply(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    def __init__(self, changed: _Optional[bool] = ...) -> None: ...

class PromoteServerRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class PromoteServerReply(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    def __init__(self, changed: _Optional[bool] = ...) -> None: ...

class RemoveServerRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class RemoveServerReply(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    def __init__(self, changed: _Optional[bool] = ...) -> None: ...

class RemoveNodeRequest(_message.Message):
    __slots__ = ("node", "client", "sequence", "unlisted")
    NODE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    UNLISTED_FIELD_NUMBER: _ClassVar[int]
    node: str
    client: str
    sequence: int
    unlisted: bool
    def __init__(self, node: _Optional[str] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., unlisted: _Optional[bool] = ...) -> None: ...

class RemoveNodeReply(_message.Message):
    __slots__ = ("refused",)
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused: bool
    def __init__(self, refused: _Optional[bool] = ...) -> None: ...

class RenameNodeRequest(_message.Message):
    __slots__ = ("node", "name", "client", "sequence")
    NODE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    node: str
    name: str
    client: str
    sequence: int
    def __init__(self, node: _Optional[str] = ..., name: _Optional[str] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class RenameNodeReply(_message.Message):
    __slots__ = ("warnings",)
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class ForgetUserRequest(_message.Message):
    __slots__ = ("user", "client", "sequence")
    USER_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    user: str
    client: str
    sequence: int
    def __init__(self, user: _Optional[str] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class ForgetUserReply(_message.Message):
    __slots__ = ("seen",)
    SEEN_FIELD_NUMBER: _ClassVar[int]
    seen: bool
    def __init__(self, seen: _Optional[bool] = ...) -> None: ...

class SetSecretRequest(_message.Message):
    __slots__ = ("environment", "name", "content", "client", "sequence", "spare_work")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SPARE_WORK_FIELD_NUMBER: _ClassVar[int]
    environment: str
    name: str
    content: bytes
    client: str
    sequence: int
    spare_work: bool
    def __init__(self, environment: _Optional[str] = ..., name: _Optional[str] = ..., content: _Optional[bytes] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ..., spare_work: _Optional[bool] = ...) -> None: ...

class SetSecretReply(_message.Message):
    __slots__ = ("changed", "changes")
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    changes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, changed: _Optional[bool] = ..., changes: _Optional[_Iterable[str]] = ...) -> None: ...

class RemoveSecretRequest(_message.Message):
    __slots__ = ("environment", "name", "client", "sequence")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    name: str
    client: str
    sequence: int
    def __init__(self, environment: _Optional[str] = ..., name: _Optional[str] = ..., client: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class RemoveSecretReply(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AuthorityRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AuthorityReply(_message.Message):
    __slots__ = ("certificate",)
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    certificate: bytes
    def __init__(self, certificate: _Optional[bytes] = ...) -> None: ...

class FindImagesRequest(_message.Message):
    __slots__ = ("environment", "questions")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    QUESTIONS_FIELD_NUMBER: _ClassVar[int]
    environment: str
    questions: _containers.RepeatedCompositeFieldContainer[ImageQuestion]
    def __init__(self, environment: _Optional[str] = ..., questions: _Optional[_Iterable[_Union[ImageQuestion, _Mapping]]] = ...) -> None: ...

class ImageQuestion(_message.Message):
    __slots__ = ("image", "platform", "pull_policy")
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    PULL_POLICY_FIELD_NUMBER: _ClassVar[int]
    image: str
    platform: str
    pull_policy: str
    def __init__(self, image: _Optional[str] = ..., platform: _Optional[str] = ..., pull_policy: _Optional[str] = ...) -> None: ...

class FindImagesReply(_message.Message):
    __slots__ = ("answers",)
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[ImageAnswer]
    def __init__(self, answers: _Optional[_Iterable[_Union[ImageAnswer, _Mapping]]] = ...) -> None: ...

class ImageAnswer(_message.Message):
    __slots__ = ("pin", "platform", "why", "received")
    PIN_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_FIELD_NUMBER: _ClassVar[int]
    pin: str
    platform: str
    why: str
    received: bool
    def __init__(self, pin: _Optional[str] = ..., platform: _Optional[str] = ..., why: _Optional[str] = ..., received: _Optional[bool] = ...) -> None: ...

class FetchImagesRequest(_message.Message):
    __slots__ = ("environment", "spec", "undo", "drain")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    UNDO_FIELD_NUMBER: _ClassVar[int]
    DRAIN_FIELD_NUMBER: _ClassVar[int]
    environment: str
    spec: _types_pb2.AppSpec
    undo: UndoRequest
    drain: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, environment: _Optional[str] = ..., spec: _Optional[_Union[_types_pb2.AppSpec, _Mapping]] = ..., undo: _Optional[_Union[UndoRequest, _Mapping]] = ..., drain: _Optional[_Iterable[str]] = ...) -> None: ...

class FetchImagesReply(_message.Message):
    __slots__ = ("missing", "count", "done")
    MISSING_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    missing: _containers.RepeatedCompositeFieldContainer[MissingImage]
    count: int
    done: bool
    def __init__(self, missing: _Optional[_Iterable[_Union[MissingImage, _Mapping]]] = ..., count: _Optional[int] = ..., done: _Optional[bool] = ...) -> None: ...

class MissingImage(_message.Message):
    __slots__ = ("node", "image", "why", "fails_release")
    NODE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    FAILS_RELEASE_FIELD_NUMBER: _ClassVar[int]
    node: str
    image: str
    why: str
    fails_release: bool
    def __init__(self, node: _Optional[str] = ..., image: _Optional[str] = ..., why: _Optional[str] = ..., fails_release: _Optional[bool] = ...) -> None: ...

class PushImageInput(_message.Message):
    __slots__ = ("start", "part")
    START_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    start: PushImageStart
    part: _types_pb2.ImagePart
    def __init__(self, start: _Optional[_Union[PushImageStart, _Mapping]] = ..., part: _Optional[_Union[_types_pb2.ImagePart, _Mapping]] = ...) -> None: ...

class PushImageStart(_message.Message):
    __slots__ = ("image", "pin", "platform", "size_bytes", "layers")
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PIN_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAYERS_FIELD_NUMBER: _ClassVar[int]
    image: str
    pin: str
    platform: str
    size_bytes: int
    layers: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, image: _Optional[str] = ..., pin: _Optional[str] = ..., platform: _Optional[str] = ..., size_bytes: _Optional[int] = ..., layers: _Optional[_Iterable[str]] = ...) -> None: ...

class PushImageOutput(_message.Message):
    __slots__ = ("wish", "progress", "done", "failure")
    WISH_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    wish: _types_pb2.ImageWish
    progress: ImageProgress
    done: ImageHolders
    failure: str
    def __init__(self, wish: _Optional[_Union[_types_pb2.ImageWish, _Mapping]] = ..., progress: _Optional[_Union[ImageProgress, _Mapping]] = ..., done: _Optional[_Union[ImageHolders, _Mapping]] = ..., failure: _Optional[str] = ...) -> None: ...

class ImageProgress(_message.Message):
    __slots__ = ("node", "received_bytes")
    NODE_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    node: str
    received_bytes: int
    def __init__(self, node: _Optional[str] = ..., received_bytes: _Optional[int] = ..., **kwargs) -> None: ...

class ImageHolders(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, nodes: _Optional[_Iterable[str]] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ("kind", "environment", "app", "service", "name", "stale", "after", "limit", "node", "at", "unreached")
    KIND_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    kind: Kind
    environment: str
    app: str
    service: str
    name: str
    stale: bool
    after: int
    limit: int
    node: str
    at: str
    unreached: bool
    def __init__(self, kind: _Optional[_Union[Kind, str]] = ..., environment: _Optional[str] = ..., app: _Optional[str] = ..., service: _Optional[str] = ..., name: _Optional[str] = ..., stale: _Optional[bool] = ..., after: _Optional[int] = ..., limit: _Optional[int] = ..., node: _Optional[str] = ..., at: _Optional[str] = ..., unreached: _Optional[bool] = ...) -> None: ...

class GetReply(_message.Message):
    __slots__ = ("status", "nodes", "services", "replicas", "releases", "events", "configs", "secrets", "environments", "rollouts", "certificates")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENTS_FIELD_NUMBER: _ClassVar[int]
    ROLLOUTS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    status: _types_pb2.StatusView
    nodes: _containers.RepeatedCompositeFieldContainer[_types_pb2.NodeView]
    services: _containers.RepeatedCompositeFieldContainer[_types_pb2.ServiceView]
    replicas: _containers.RepeatedCompositeFieldContainer[_types_pb2.ReplicaView]
    releases: _containers.RepeatedCompositeFieldContainer[_types_pb2.ReleaseView]
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.EventView]
    configs: _containers.RepeatedCompositeFieldContainer[_types_pb2.FileView]
    secrets: _containers.RepeatedCompositeFieldContainer[_types_pb2.FileView]
    environments: _containers.RepeatedCompositeFieldContainer[_types_pb2.EnvironmentView]
    rollouts: _containers.RepeatedCompositeFieldContainer[_types_pb2.RolloutView]
    certificates: _containers.RepeatedCompositeFieldContainer[_types_pb2.CertificateView]
    def __init__(self, status: _Optional[_Union[_types_pb2.StatusView, _Mapping]] = ..., nodes: _Optional[_Iterable[_Union[_types_pb2.NodeView, _Mapping]]] = ..., services: _Optional[_Iterable[_Union[_types_pb2.ServiceView, _Mapping]]] = ..., replicas: _Optional[_Iterable[_Union[_types_pb2.ReplicaView, _Mapping]]] = ..., releases: _Optional[_Iterable[_Union[_types_pb2.ReleaseView, _Mapping]]] = ..., events: _Optional[_Iterable[_Union[_types_pb2.EventView, _Mapping]]] = ..., configs: _Optional[_Iterable[_Union[_types_pb2.FileView, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[_types_pb2.FileView, _Mapping]]] = ..., environments: _Optional[_Iterable[_Union[_types_pb2.EnvironmentView, _Mapping]]] = ..., rollouts: _Optional[_Iterable[_Union[_types_pb2.RolloutView, _Mapping]]] = ..., certificates: _Optional[_Iterable[_Union[_types_pb2.CertificateView, _Mapping]]] = ...) -> None: ...

class TopReply(_message.Message):
    __slots__ = ("nodes", "services", "replicas")
    NODES_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[_types_pb2.NodeUseView]
    services: _containers.RepeatedCompositeFieldContainer[_types_pb2.ServiceUseView]
    replicas: _containers.RepeatedCompositeFieldContainer[_types_pb2.ReplicaUseView]
    def __init__(self, nodes: _Optional[_Iterable[_Union[_types_pb2.NodeUseView, _Mapping]]] = ..., services: _Optional[_Iterable[_Union[_types_pb2.ServiceUseView, _Mapping]]] = ..., replicas: _Optional[_Iterable[_Union[_types_pb2.ReplicaUseView, _Mapping]]] = ...) -> None: ...

class DescribeRequest(_message.Message):
    __slots__ = ("environment", "name", "kind", "stale")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    name: str
    kind: str
    stale: bool
    def __init__(self, environment: _Optional[str] = ..., name: _Optional[str] = ..., kind: _Optional[str] = ..., stale: _Optional[bool] = ...) -> None: ...

class DescribeReply(_message.Message):
    __slots__ = ("kind", "nodes", "services", "replicas", "tasks", "releases", "events", "spec", "explanation")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPLANATION_FIELD_NUMBER: _ClassVar[int]
    kind: str
    nodes: _containers.RepeatedCompositeFieldContainer[_types_pb2.NodeView]
    services: _containers.RepeatedCompositeFieldContainer[_types_pb2.ServiceView]
    replicas: _containers.RepeatedCompositeFieldContainer[_types_pb2.ReplicaView]
    tasks: _containers.RepeatedCompositeFieldContainer[_types_pb2.TaskView]
    releases: _containers.RepeatedCompositeFieldContainer[_types_pb2.ReleaseView]
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.EventView]
    spec: _types_pb2.AppSpec
    explanation: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, kind: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[_types_pb2.NodeView, _Mapping]]] = ..., services: _Optional[_Iterable[_Union[_types_pb2.ServiceView, _Mapping]]] = ..., replicas: _Optional[_Iterable[_Union[_types_pb2.ReplicaView, _Mapping]]] = ..., tasks: _Optional[_Iterable[_Union[_types_pb2.TaskView, _Mapping]]] = ..., releases: _Optional[_Iterable[_Union[_types_pb2.ReleaseView, _Mapping]]] = ..., events: _Optional[_Iterable[_Union[_types_pb2.EventView, _Mapping]]] = ..., spec: _Optional[_Union[_types_pb2.AppSpec, _Mapping]] = ..., explanation: _Optional[_Iterable[str]] = ...) -> None: ...

class HistoryRequest(_message.Message):
    __slots__ = ("environment", "name", "kind", "metric", "since", "until", "stale")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    METRIC_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    name: str
    kind: str
    metric: str
    since: int
    until: int
    stale: bool
    def __init__(self, environment: _Optional[str] = ..., name: _Optional[str] = ..., kind: _Optional[str] = ..., metric: _Optional[str] = ..., since: _Optional[int] = ..., until: _Optional[int] = ..., stale: _Optional[bool] = ...) -> None: ...

class HistoryReply(_message.Message):
    __slots__ = ("thing", "name", "metric", "unit", "since", "until", "points")
    THING_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    METRIC_FIELD_NUMBER: _ClassVar[int]
    UNIT_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    thing: str
    name: str
    metric: str
    unit: str
    since: int
    until: int
    points: _containers.RepeatedCompositeFieldContainer[HistoryPoint]
    def __init__(self, thing: _Optional[str] = ..., name: _Optional[str] = ..., metric: _Optional[str] = ..., unit: _Optional[str] = ..., since: _Optional[int] = ..., until: _Optional[int] = ..., points: _Optional[_Iterable[_Union[HistoryPoint, _Mapping]]] = ...) -> None: ...

class HistoryPoint(_message.Message):
    __slots__ = ("at", "length_ms", "value")
    AT_FIELD_NUMBER: _ClassVar[int]
    LENGTH_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    at: int
    length_ms: int
    value: float
    def __init__(self, at: _Optional[int] = ..., length_ms: _Optional[int] = ..., value: _Optional[float] = ...) -> None: ...

class LogsRequest(_message.Message):
    __slots__ = ("environment", "name", "tail", "since", "follow", "task", "previous", "resumed", "task_since", "with_positions", "origin", "with_batches", "of_app")
    class TaskSinceEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    RESUMED_FIELD_NUMBER: _ClassVar[int]
    TASK_SINCE_FIELD_NUMBER: _ClassVar[int]
    WITH_POSITIONS_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    WITH_BATCHES_FIELD_NUMBER: _ClassVar[int]
    OF_APP_FIELD_NUMBER: _ClassVar[int]
    environment: str
    name: str
    tail: int
    since: int
    follow: bool
    task: str
    previous: bool
    resumed: bool
    task_since: _containers.ScalarMap[str, int]
    with_positions: bool
    origin: LogOrigin
    with_batches: bool
    of_app: bool
    def __init__(self, environment: _Optional[str] = ..., name: _Optional[str] = ..., tail: _Optional[int] = ..., since: _Optional[int] = ..., follow: _Optional[bool] = ..., task: _Optional[str] = ..., previous: _Optional[bool] = ..., resumed: _Optional[bool] = ..., task_since: _Optional[_Mapping[str, int]] = ..., with_positions: _Optional[bool] = ..., origin: _Optional[_Union[LogOrigin, _Mapping]] = ..., with_batches: _Optional[bool] = ..., of_app: _Optional[bool] = ...) -> None: ...

class LogOrigin(_message.Message):
    __slots__ = ("since", "tailed", "skipped")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    TAILED_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    since: int
    tailed: _containers.RepeatedScalarFieldContainer[int]
    skipped: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, since: _Optional[int] = ..., tailed: _Optional[_Iterable[int]] = ..., skipped: _Optional[_Iterable[int]] = ...) -> None: ...

class SearchLogsRequest(_message.Message):
    __slots__ = ("environment", "name", "pattern", "ignore_case", "since", "limit", "only_environment")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    IGNORE_CASE_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    ONLY_ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    environment: str
    name: str
    pattern: str
    ignore_case: bool
    since: int
    limit: int
    only_environment: bool
    def __init__(self, environment: _Optional[str] = ..., name: _Optional[str] = ..., pattern: _Optional[str] = ..., ignore_case: _Optional[bool] = ..., since: _Optional[int] = ..., limit: _Optional[int] = ..., only_environment: _Optional[bool] = ...) -> None: ...

class ExecStart(_message.Message):
    __slots__ = ("environment", "name", "command", "tty", "stdin", "rows", "columns", "hook", "may_wait", "awaited_revision")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    TTY_FIELD_NUMBER: _ClassVar[int]
    STDIN_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    HOOK_FIELD_NUMBER: _ClassVar[int]
    MAY_WAIT_FIELD_NUMBER: _ClassVar[int]
    AWAITED_REVISION_FIELD_NUMBER: _ClassVar[int]
    environment: str
    name: str
    command: _containers.RepeatedScalarFieldContainer[str]
    tty: bool
    stdin: bool
    rows: int
    columns: int
    hook: _types_pb2.Hook
    may_wait: bool
    awaited_revision: int
    def __init__(self, environment: _Optional[str] = ..., name: _Optional[str] = ..., command: _Optional[_Iterable[str]] = ..., tty: _Optional[bool] = ..., stdin: _Optional[bool] = ..., rows: _Optional[int] = ..., columns: _Optional[int] = ..., hook: _Optional[_Union[_types_pb2.Hook, _Mapping]] = ..., may_wait: _Optional[bool] = ..., awaited_revision: _Optional[int] = ...) -> None: ...

class Resize(_message.Message):
    __slots__ = ("rows", "columns")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    rows: int
    columns: int
    def __init__(self, rows: _Optional[int] = ..., columns: _Optional[int] = ...) -> None: ...

class ExecInput(_message.Message):
    __slots__ = ("start", "data", "end", "resize")
    START_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    RESIZE_FIELD_NUMBER: _ClassVar[int]
    start: ExecStart
    data: bytes
    end: bool
    resize: Resize
    def __init__(self, start: _Optional[_Union[ExecStart, _Mapping]] = ..., data: _Optional[bytes] = ..., end: _Optional[bool] = ..., resize: _Optional[_Union[Resize, _Mapping]] = ...) -> None: ...

class ExecOutput(_message.Message):
    __slots__ = ("stdout", "stderr", "exit_code", "started", "awaited")
    STDOUT_FIELD_NUMBER: _ClassVar[int]
    STDERR_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    stdout: bytes
    stderr: bytes
    exit_code: int
    started: ExecStarted
    awaited: ExecAwaited
    def __init__(self, stdout: _Optional[bytes] = ..., stderr: _Optional[bytes] = ..., exit_code: _Optional[int] = ..., started: _Optional[_Union[ExecStarted, _Mapping]] = ..., awaited: _Optional[_Union[ExecAwaited, _Mapping]] = ...) -> None: ...

class ExecAwaited(_message.Message):
    __slots__ = ("why", "revision")
    WHY_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    why: str
    revision: int
    def __init__(self, why: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class ExecStarted(_message.Message):
    __slots__ = ("replica", "node", "warning")
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    replica: str
    node: str
    warning: str
    def __init__(self, replica: _Optional[str] = ..., node: _Optional[str] = ..., warning: _Optional[str] = ...) -> None: ...
