from orb.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Lack(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LACK_UNSPECIFIED: _ClassVar[Lack]
    LACK_MISSING: _ClassVar[Lack]
    LACK_RECEIVING: _ClassVar[Lack]
    LACK_PULL_FAILED: _ClassVar[Lack]
    LACK_REGISTRY_AWAY: _ClassVar[Lack]
LACK_UNSPECIFIED: Lack
LACK_MISSING: Lack
LACK_RECEIVING: Lack
LACK_PULL_FAILED: Lack
LACK_REGISTRY_AWAY: Lack

class AgentMessage(_message.Message):
    __slots__ = ("hello", "heartbeat", "reports", "facts", "needs", "seen", "traffic", "need_image", "need_login", "image_found", "registry_answer", "held_images", "metrics", "mesh", "reached")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    FACTS_FIELD_NUMBER: _ClassVar[int]
    NEEDS_FIELD_NUMBER: _ClassVar[int]
    SEEN_FIELD_NUMBER: _ClassVar[int]
    TRAFFIC_FIELD_NUMBER: _ClassVar[int]
    NEED_IMAGE_FIELD_NUMBER: _ClassVar[int]
    NEED_LOGIN_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FOUND_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_ANSWER_FIELD_NUMBER: _ClassVar[int]
    HELD_IMAGES_FIELD_NUMBER: _ClassVar[int]
    METRICS_FIELD_NUMBER: _ClassVar[int]
    MESH_FIELD_NUMBER: _ClassVar[int]
    REACHED_FIELD_NUMBER: _ClassVar[int]
    hello: Hello
    heartbeat: Heartbeat
    reports: Reports
    facts: _types_pb2.NodeFacts
    needs: Needs
    seen: _types_pb2.Seen
    traffic: TrafficReport
    need_image: NeedImage
    need_login: NeedLogin
    image_found: ImageFound
    registry_answer: RegistryAnswer
    held_images: HeldImages
    metrics: _types_pb2.MetricsReport
    mesh: MeshPart
    reached: ReachedTasks
    def __init__(self, hello: _Optional[_Union[Hello, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ..., reports: _Optional[_Union[Reports, _Mapping]] = ..., facts: _Optional[_Union[_types_pb2.NodeFacts, _Mapping]] = ..., needs: _Optional[_Union[Needs, _Mapping]] = ..., seen: _Optional[_Union[_types_pb2.Seen, _Mapping]] = ..., traffic: _Optional[_Union[TrafficReport, _Mapping]] = ..., need_image: _Optional[_Union[NeedImage, _Mapping]] = ..., need_login: _Optional[_Union[NeedLogin, _Mapping]] = ..., image_found: _Optional[_Union[ImageFound, _Mapping]] = ..., registry_answer: _Optional[_Union[RegistryAnswer, _Mapping]] = ..., held_images: _Optional[_Union[HeldImages, _Mapping]] = ..., metrics: _Optional[_Union[_types_pb2.MetricsReport, _Mapping]] = ..., mesh: _Optional[_Union[MeshPart, _Mapping]] = ..., reached: _Optional[_Union[ReachedTasks, _Mapping]] = ...) -> None: ...

class Hello(_message.Message):
    __slots__ = ("facts", "reports", "cluster", "blocks", "recoveries", "index", "takes_route_changes", "route_checksums", "mesh_checksums", "node_addresses", "unreached")
    FACTS_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    RECOVERIES_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TAKES_ROUTE_CHANGES_FIELD_NUMBER: _ClassVar[int]
    ROUTE_CHECKSUMS_FIELD_NUMBER: _ClassVar[int]
    MESH_CHECKSUMS_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    facts: _types_pb2.NodeFacts
    reports: _containers.RepeatedCompositeFieldContainer[_types_pb2.Report]
    cluster: str
    blocks: _containers.RepeatedScalarFieldContainer[str]
    recoveries: _containers.RepeatedScalarFieldContainer[str]
    index: int
    takes_route_changes: bool
    route_checksums: bytes
    mesh_checksums: bytes
    node_addresses: int
    unreached: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, facts: _Optional[_Union[_types_pb2.NodeFacts, _Mapping]] = ..., reports: _Optional[_Iterable[_Union[_types_pb2.Report, _Mapping]]] = ..., cluster: _Optional[str] = ..., blocks: _Optional[_Iterable[str]] = ..., recoveries: _Optional[_Iterable[str]] = ..., index: _Optional[int] = ..., takes_route_changes: _Optional[bool] = ..., route_checksums: _Optional[bytes] = ..., mesh_checksums: _Optional[bytes] = ..., node_addresses: _Optional[int] = ..., unreached: _Optional[_Iterable[str]] = ...) -> None: ...

class Groups(_message.Message):
    __slots__ = ("numbers",)
    NUMBERS_FIELD_NUMBER: _ClassVar[int]
    numbers: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, numbers: _Optional[_Iterable[int]] = ...) -> None: ...

class Needs(_message.Message):
    __slots__ = ("digests",)
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    digests: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, digests: _Optional[_Iterable[str]] = ...) -> None: ...

class TrafficReport(_message.Message):
    __slots__ = ("traffic", "waiting", "only_dropped")
    TRAFFIC_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    ONLY_DROPPED_FIELD_NUMBER: _ClassVar[int]
    traffic: _containers.RepeatedCompositeFieldContainer[_types_pb2.Traffic]
    waiting: _containers.RepeatedCompositeFieldContainer[_types_pb2.ServiceKey]
    only_dropped: _containers.RepeatedCompositeFieldContainer[_types_pb2.Traffic]
    def __init__(self, traffic: _Optional[_Iterable[_Union[_types_pb2.Traffic, _Mapping]]] = ..., waiting: _Optional[_Iterable[_Union[_types_pb2.ServiceKey, _Mapping]]] = ..., only_dropped: _Optional[_Iterable[_Union[_types_pb2.Traffic, _Mapping]]] = ...) -> None: ...

class Heartbeat(_message.Message):
    __slots__ = ("usage", "version", "sent_at")
    USAGE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SENT_AT_FIELD_NUMBER: _ClassVar[int]
    usage: _types_pb2.Usage
    version: int
    sent_at: int
    def __init__(self, usage: _Optional[_Union[_types_pb2.Usage, _Mapping]] = ..., version: _Optional[int] = ..., sent_at: _Optional[int] = ...) -> None: ...

class Reports(_message.Message):
    __slots__ = ("reports",)
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[_types_pb2.Report]
    def __init__(self, reports: _Optional[_Iterable[_Union[_types_pb2.Report, _Mapping]]] = ...) -> None: ...

class ServerMessage(_message.Message):
    __slots__ = ("assignments", "start_logs", "start_exec", "stop_stream", "contents", "routes", "start_send_image", "start_receive_image", "ask_image", "login", "no_image", "unneeded_images", "welcome", "start_search", "blocks", "mesh", "try_tasks", "node_addresses")
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    START_LOGS_FIELD_NUMBER: _ClassVar[int]
    START_EXEC_FIELD_NUMBER: _ClassVar[int]
    STOP_STREAM_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    START_SEND_IMAGE_FIELD_NUMBER: _ClassVar[int]
    START_RECEIVE_IMAGE_FIELD_NUMBER: _ClassVar[int]
    ASK_IMAGE_FIELD_NUMBER: _ClassVar[int]
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    NO_IMAGE_FIELD_NUMBER: _ClassVar[int]
    UNNEEDED_IMAGES_FIELD_NUMBER: _ClassVar[int]
    WELCOME_FIELD_NUMBER: _ClassVar[int]
    START_SEARCH_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    MESH_FIELD_NUMBER: _ClassVar[int]
    TRY_TASKS_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    assignments: Assignments
    start_logs: StartLogs
    start_exec: StartExec
    stop_stream: StopStream
    contents: Contents
    routes: Routes
    start_send_image: StartSendImage
    start_receive_image: StartReceiveImage
    ask_image: AskImage
    login: Login
    no_image: NoImage
    unneeded_images: UnneededImages
    welcome: Welcome
    start_search: StartSearch
    blocks: Blocks
    mesh: Mesh
    try_tasks: TryTasks
    node_addresses: NodeAddresses
    def __init__(self, assignments: _Optional[_Union[Assignments, _Mapping]] = ..., start_logs: _Optional[_Union[StartLogs, _Mapping]] = ..., start_exec: _Optional[_Union[StartExec, _Mapping]] = ..., stop_stream: _Optional[_Union[StopStream, _Mapping]] = ..., contents: _Optional[_Union[Contents, _Mapping]] = ..., routes: _Optional[_Union[Routes, _Mapping]] = ..., start_send_image: _Optional[_Union[StartSendImage, _Mapping]] = ..., start_receive_image: _Optional[_Union[StartReceiveImage, _Mapping]] = ..., ask_image: _Optional[_Union[AskImage, _Mapping]] = ..., login: _Optional[_Union[Login, _Mapping]] = ..., no_image: _Optional[_Union[NoImage, _Mapping]] = ..., unneeded_images: _Optional[_Union[UnneededImages, _Mapping]] = ..., welcome: _Optional[_Union[Welcome, _Mapping]] = ..., start_search: _Optional[_Union[StartSearch, _Mapping]] = ..., blocks: _Optional[_Union[Blocks, _Mapping]] = ..., mesh: _Optional[_Union[Mesh, _Mapping]] = ..., try_tasks: _Optional[_Union[TryTasks, _Mapping]] = ..., node_addresses: _Optional[_Union[NodeAddresses, _Mapping]] = ...) -> None: ...

class NodeAddresses(_message.Message):
    __slots__ = ("full", "add", "remove")
    FULL_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    full: bool
    add: _containers.RepeatedScalarFieldContainer[str]
    remove: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, full: _Optional[bool] = ..., add: _Optional[_Iterable[str]] = ..., remove: _Optional[_Iterable[str]] = ...) -> None: ...

class TryTasks(_message.Message):
    __slots__ = ("endpoints",)
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    endpoints: _containers.RepeatedCompositeFieldContainer[TaskEndpoint]
    def __init__(self, endpoints: _Optional[_Iterable[_Union[TaskEndpoint, _Mapping]]] = ...) -> None: ...

class TaskEndpoint(_message.Message):
    __slots__ = ("task", "address", "port")
    TASK_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    task: int
    address: str
    port: int
    def __init__(self, task: _Optional[int] = ..., address: _Optional[str] = ..., port: _Optional[int] = ...) -> None: ...

class ReachedTasks(_message.Message):
    __slots__ = ("tasks", "endpoints")
    TASKS_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedScalarFieldContainer[int]
    endpoints: _containers.RepeatedCompositeFieldContainer[TaskEndpoint]
    def __init__(self, tasks: _Optional[_Iterable[int]] = ..., endpoints: _Optional[_Iterable[_Union[TaskEndpoint, _Mapping]]] = ...) -> None: ...

class MeshPart(_message.Message):
    __slots__ = ("endpoint", "port", "key", "machine", "networks", "version", "mtu", "trouble", "peers", "same", "number", "lacks_conntrack")
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MTU_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    SAME_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    LACKS_CONNTRACK_FIELD_NUMBER: _ClassVar[int]
    endpoint: str
    port: int
    key: str
    machine: str
    networks: _containers.RepeatedCompositeFieldContainer[MeshNetwork]
    version: int
    mtu: int
    trouble: str
    peers: _containers.RepeatedCompositeFieldContainer[MeshPeer]
    same: bool
    number: int
    lacks_conntrack: bool
    def __init__(self, endpoint: _Optional[str] = ..., port: _Optional[int] = ..., key: _Optional[str] = ..., machine: _Optional[str] = ..., networks: _Optional[_Iterable[_Union[MeshNetwork, _Mapping]]] = ..., version: _Optional[int] = ..., mtu: _Optional[int] = ..., trouble: _Optional[str] = ..., peers: _Optional[_Iterable[_Union[MeshPeer, _Mapping]]] = ..., same: _Optional[bool] = ..., number: _Optional[int] = ..., lacks_conntrack: _Optional[bool] = ...) -> None: ...

class MeshNetwork(_message.Message):
    __slots__ = ("name", "subnets", "internal", "containers")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SUBNETS_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_FIELD_NUMBER: _ClassVar[int]
    CONTAINERS_FIELD_NUMBER: _ClassVar[int]
    name: str
    subnets: _containers.RepeatedScalarFieldContainer[str]
    internal: bool
    containers: _containers.RepeatedCompositeFieldContainer[MeshContainer]
    def __init__(self, name: _Optional[str] = ..., subnets: _Optional[_Iterable[str]] = ..., internal: _Optional[bool] = ..., containers: _Optional[_Iterable[_Union[MeshContainer, _Mapping]]] = ...) -> None: ...

class MeshContainer(_message.Message):
    __slots__ = ("service", "number", "address", "task", "short_id")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    SHORT_ID_FIELD_NUMBER: _ClassVar[int]
    service: _types_pb2.ServiceKey
    number: int
    address: str
    task: int
    short_id: str
    def __init__(self, service: _Optional[_Union[_types_pb2.ServiceKey, _Mapping]] = ..., number: _Optional[int] = ..., address: _Optional[str] = ..., task: _Optional[int] = ..., short_id: _Optional[str] = ...) -> None: ...

class MeshPeer(_message.Message):
    __slots__ = ("name", "handshake_seconds", "answers")
    NAME_FIELD_NUMBER: _ClassVar[int]
    HANDSHAKE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    name: str
    handshake_seconds: int
    answers: bool
    def __init__(self, name: _Optional[str] = ..., handshake_seconds: _Optional[int] = ..., answers: _Optional[bool] = ...) -> None: ...

class Mesh(_message.Message):
    __slots__ = ("version", "full", "more", "way", "ranges", "set", "remove", "settled", "only")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    WAY_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    ONLY_FIELD_NUMBER: _ClassVar[int]
    version: int
    full: bool
    more: bool
    way: str
    ranges: _containers.RepeatedScalarFieldContainer[str]
    set: _containers.RepeatedCompositeFieldContainer[MeshNode]
    remove: _containers.RepeatedScalarFieldContainer[str]
    settled: int
    only: Groups
    def __init__(self, version: _Optional[int] = ..., full: _Optional[bool] = ..., more: _Optional[bool] = ..., way: _Optional[str] = ..., ranges: _Optional[_Iterable[str]] = ..., set: _Optional[_Iterable[_Union[MeshNode, _Mapping]]] = ..., remove: _Optional[_Iterable[str]] = ..., settled: _Optional[int] = ..., only: _Optional[_Union[Groups, _Mapping]] = ...) -> None: ...

class MeshNode(_message.Message):
    __slots__ = ("name", "blocks", "part", "lost", "kept", "silent")
    NAME_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    PART_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    SILENT_FIELD_NUMBER: _ClassVar[int]
    name: str
    blocks: _containers.RepeatedScalarFieldContainer[str]
    part: MeshPart
    lost: bool
    kept: int
    silent: bool
    def __init__(self, name: _Optional[str] = ..., blocks: _Optional[_Iterable[str]] = ..., part: _Optional[_Union[MeshPart, _Mapping]] = ..., lost: _Optional[bool] = ..., kept: _Optional[int] = ..., silent: _Optional[bool] = ...) -> None: ...

class Blocks(_message.Message):
    __slots__ = ("blocks", "network")
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    blocks: _containers.RepeatedScalarFieldContainer[str]
    network: str
    def __init__(self, blocks: _Optional[_Iterable[str]] = ..., network: _Optional[str] = ...) -> None: ...

class Welcome(_message.Message):
    __slots__ = ("cluster", "servers", "lost_volumes", "recoveries", "heartbeat_ms", "patience")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    SERVERS_FIELD_NUMBER: _ClassVar[int]
    LOST_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    RECOVERIES_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_MS_FIELD_NUMBER: _ClassVar[int]
    PATIENCE_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    servers: _containers.RepeatedScalarFieldContainer[str]
    lost_volumes: _containers.RepeatedScalarFieldContainer[str]
    recoveries: _containers.RepeatedScalarFieldContainer[str]
    heartbeat_ms: int
    patience: int
    def __init__(self, cluster: _Optional[str] = ..., servers: _Optional[_Iterable[str]] = ..., lost_volumes: _Optional[_Iterable[str]] = ..., recoveries: _Optional[_Iterable[str]] = ..., heartbeat_ms: _Optional[int] = ..., patience: _Optional[int] = ...) -> None: ...

class Routes(_message.Message):
    __slots__ = ("version", "full", "more", "set", "remove", "network", "changes", "only")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    ONLY_FIELD_NUMBER: _ClassVar[int]
    version: int
    full: bool
    more: bool
    set: _containers.RepeatedCompositeFieldContainer[_types_pb2.Route]
    remove: _containers.RepeatedCompositeFieldContainer[_types_pb2.ServiceKey]
    network: str
    changes: _containers.RepeatedCompositeFieldContainer[RouteChange]
    only: Groups
    def __init__(self, version: _Optional[int] = ..., full: _Optional[bool] = ..., more: _Optional[bool] = ..., set: _Optional[_Iterable[_Union[_types_pb2.Route, _Mapping]]] = ..., remove: _Optional[_Iterable[_Union[_types_pb2.ServiceKey, _Mapping]]] = ..., network: _Optional[str] = ..., changes: _Optional[_Iterable[_Union[RouteChange, _Mapping]]] = ..., only: _Optional[_Union[Groups, _Mapping]] = ...) -> None: ...

class RouteChange(_message.Message):
    __slots__ = ("route", "left")
    ROUTE_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    route: _types_pb2.Route
    left: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, route: _Optional[_Union[_types_pb2.Route, _Mapping]] = ..., left: _Optional[_Iterable[int]] = ...) -> None: ...

class Contents(_message.Message):
    __slots__ = ("contents",)
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    contents: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, contents: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Assignments(_message.Message):
    __slots__ = ("version", "full", "more", "set", "remove", "index")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    version: int
    full: bool
    more: bool
    set: _containers.RepeatedCompositeFieldContainer[_types_pb2.Assignment]
    remove: _containers.RepeatedScalarFieldContainer[int]
    index: int
    def __init__(self, version: _Optional[int] = ..., full: _Optional[bool] = ..., more: _Optional[bool] = ..., set: _Optional[_Iterable[_Union[_types_pb2.Assignment, _Mapping]]] = ..., remove: _Optional[_Iterable[int]] = ..., index: _Optional[int] = ...) -> None: ...

class NeedImage(_message.Message):
    __slots__ = ("pin", "task")
    PIN_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    pin: str
    task: int
    def __init__(self, pin: _Optional[str] = ..., task: _Optional[int] = ...) -> None: ...

class NoImage(_message.Message):
    __slots__ = ("pin", "why")
    PIN_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    pin: str
    why: str
    def __init__(self, pin: _Optional[str] = ..., why: _Optional[str] = ...) -> None: ...

class HeldImages(_message.Message):
    __slots__ = ("pins",)
    PINS_FIELD_NUMBER: _ClassVar[int]
    pins: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, pins: _Optional[_Iterable[str]] = ...) -> None: ...

class UnneededImages(_message.Message):
    __slots__ = ("pins", "spare")
    PINS_FIELD_NUMBER: _ClassVar[int]
    SPARE_FIELD_NUMBER: _ClassVar[int]
    pins: _containers.RepeatedScalarFieldContainer[str]
    spare: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, pins: _Optional[_Iterable[str]] = ..., spare: _Optional[_Iterable[str]] = ...) -> None: ...

class StartSendImage(_message.Message):
    __slots__ = ("stream", "pin", "is_optional")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    PIN_FIELD_NUMBER: _ClassVar[int]
    IS_OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    stream: int
    pin: str
    is_optional: bool
    def __init__(self, stream: _Optional[int] = ..., pin: _Optional[str] = ..., is_optional: _Optional[bool] = ...) -> None: ...

class StartReceiveImage(_message.Message):
    __slots__ = ("stream", "pin", "image", "registry_pin", "is_early", "is_optional")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    PIN_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_PIN_FIELD_NUMBER: _ClassVar[int]
    IS_EARLY_FIELD_NUMBER: _ClassVar[int]
    IS_OPTIONAL_FIELD_NUMBER: _ClassVar[int]
    stream: int
    pin: str
    image: str
    registry_pin: str
    is_early: bool
    is_optional: bool
    def __init__(self, stream: _Optional[int] = ..., pin: _Optional[str] = ..., image: _Optional[str] = ..., registry_pin: _Optional[str] = ..., is_early: _Optional[bool] = ..., is_optional: _Optional[bool] = ..., **kwargs) -> None: ...

class AskImage(_message.Message):
    __slots__ = ("question", "image", "pin", "platform", "registry", "login", "fetch")
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PIN_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_FIELD_NUMBER: _ClassVar[int]
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    FETCH_FIELD_NUMBER: _ClassVar[int]
    question: int
    image: str
    pin: str
    platform: str
    registry: bool
    login: bytes
    fetch: FetchImage
    def __init__(self, question: _Optional[int] = ..., image: _Optional[str] = ..., pin: _Optional[str] = ..., platform: _Optional[str] = ..., registry: _Optional[bool] = ..., login: _Optional[bytes] = ..., fetch: _Optional[_Union[FetchImage, _Mapping]] = ...) -> None: ...

class FetchImage(_message.Message):
    __slots__ = ("image", "environment")
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    image: str
    environment: str
    def __init__(self, image: _Optional[str] = ..., environment: _Optional[str] = ...) -> None: ...

class ImageFound(_message.Message):
    __slots__ = ("question", "pin", "platform", "why", "identity", "partial_bytes", "free_bytes", "received", "lack")
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    PIN_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_FIELD_NUMBER: _ClassVar[int]
    LACK_FIELD_NUMBER: _ClassVar[int]
    question: int
    pin: str
    platform: str
    why: str
    identity: str
    partial_bytes: int
    free_bytes: int
    received: bool
    lack: Lack
    def __init__(self, question: _Optional[int] = ..., pin: _Optional[str] = ..., platform: _Optional[str] = ..., why: _Optional[str] = ..., identity: _Optional[str] = ..., partial_bytes: _Optional[int] = ..., free_bytes: _Optional[int] = ..., received: _Optional[bool] = ..., lack: _Optional[_Union[Lack, str]] = ...) -> None: ...

class NeedLogin(_message.Message):
    __slots__ = ("task", "host")
    TASK_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    task: int
    host: str
    def __init__(self, task: _Optional[int] = ..., host: _Optional[str] = ...) -> None: ...

class RegistryAnswer(_message.Message):
    __slots__ = ("environment", "host", "why", "login", "age_seconds", "temporary")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    AGE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    TEMPORARY_FIELD_NUMBER: _ClassVar[int]
    environment: str
    host: str
    why: str
    login: str
    age_seconds: int
    temporary: bool
    def __init__(self, environment: _Optional[str] = ..., host: _Optional[str] = ..., why: _Optional[str] = ..., login: _Optional[str] = ..., age_seconds: _Optional[int] = ..., temporary: _Optional[bool] = ...) -> None: ...

class Login(_message.Message):
    __slots__ = ("task", "host", "content")
    TASK_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    task: int
    host: str
    content: bytes
    def __init__(self, task: _Optional[int] = ..., host: _Optional[str] = ..., content: _Optional[bytes] = ...) -> None: ...

class StartLogs(_message.Message):
    __slots__ = ("stream", "task", "tail", "since", "follow", "resumed")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    RESUMED_FIELD_NUMBER: _ClassVar[int]
    stream: int
    task: int
    tail: int
    since: int
    follow: bool
    resumed: bool
    def __init__(self, stream: _Optional[int] = ..., task: _Optional[int] = ..., tail: _Optional[int] = ..., since: _Optional[int] = ..., follow: _Optional[bool] = ..., resumed: _Optional[bool] = ...) -> None: ...

class StartSearch(_message.Message):
    __slots__ = ("stream", "tasks", "pattern", "ignore_case", "since", "limit")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    IGNORE_CASE_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    stream: int
    tasks: _containers.RepeatedScalarFieldContainer[int]
    pattern: str
    ignore_case: bool
    since: int
    limit: int
    def __init__(self, stream: _Optional[int] = ..., tasks: _Optional[_Iterable[int]] = ..., pattern: _Optional[str] = ..., ignore_case: _Optional[bool] = ..., since: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class StartExec(_message.Message):
    __slots__ = ("stream", "task", "command", "tty", "stdin", "rows", "columns", "kafka", "hook")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    TTY_FIELD_NUMBER: _ClassVar[int]
    STDIN_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    KAFKA_FIELD_NUMBER: _ClassVar[int]
    HOOK_FIELD_NUMBER: _ClassVar[int]
    stream: int
    task: int
    command: _containers.RepeatedScalarFieldContainer[str]
    tty: bool
    stdin: bool
    rows: int
    columns: int
    kafka: KafkaLag
    hook: _types_pb2.Hook
    def __init__(self, stream: _Optional[int] = ..., task: _Optional[int] = ..., command: _Optional[_Iterable[str]] = ..., tty: _Optional[bool] = ..., stdin: _Optional[bool] = ..., rows: _Optional[int] = ..., columns: _Optional[int] = ..., kafka: _Optional[_Union[KafkaLag, _Mapping]] = ..., hook: _Optional[_Union[_types_pb2.Hook, _Mapping]] = ...) -> None: ...

class KafkaLag(_message.Message):
    __slots__ = ("brokers", "topic", "group")
    BROKERS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    brokers: str
    topic: str
    group: str
    def __init__(self, brokers: _Optional[str] = ..., topic: _Optional[str] = ..., group: _Optional[str] = ...) -> None: ...

class StopStream(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: int
    def __init__(self, stream: _Optional[int] = ...) -> None: ...

class OutputLine(_message.Message):
    __slots__ = ("at", "stream", "text", "task")
    AT_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    at: int
    stream: str
    text: str
    task: int
    def __init__(self, at: _Optional[int] = ..., stream: _Optional[str] = ..., text: _Optional[str] = ..., task: _Optional[int] = ...) -> None: ...

class LogChunk(_message.Message):
    __slots__ = ("lines", "error", "busy", "start")
    LINES_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    BUSY_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    lines: _containers.RepeatedCompositeFieldContainer[OutputLine]
    error: str
    busy: bool
    start: int
    def __init__(self, lines: _Optional[_Iterable[_Union[OutputLine, _Mapping]]] = ..., error: _Optional[str] = ..., busy: _Optional[bool] = ..., start: _Optional[int] = ...) -> None: ...

class SendLogsReply(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ExecFromTask(_message.Message):
    __slots__ = ("stdout", "stderr", "exit_code", "error", "started", "lost")
    STDOUT_FIELD_NUMBER: _ClassVar[int]
    STDERR_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    stdout: bytes
    stderr: bytes
    exit_code: int
    error: str
    started: bool
    lost: str
    def __init__(self, stdout: _Optional[bytes] = ..., stderr: _Optional[bytes] = ..., exit_code: _Optional[int] = ..., error: _Optional[str] = ..., started: _Optional[bool] = ..., lost: _Optional[str] = ...) -> None: ...

class ExecToTask(_message.Message):
    __slots__ = ("data", "end", "resize")
    DATA_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    RESIZE_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    end: bool
    resize: TerminalSize
    def __init__(self, data: _Optional[bytes] = ..., end: _Optional[bool] = ..., resize: _Optional[_Union[TerminalSize, _Mapping]] = ...) -> None: ...

class TerminalSize(_message.Message):
    __slots__ = ("rows", "columns")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COLUMNS_FIELD_NUMBER: _ClassVar[int]
    rows: int
    columns: int
    def __init__(self, rows: _Optional[int] = ..., columns: _Optional[int] = ...) -> None: ...
