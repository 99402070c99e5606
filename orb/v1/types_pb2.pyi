from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Mode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MODE_UNSPECIFIED: _ClassVar[Mode]
    MODE_REPLICATED: _ClassVar[Mode]
    MODE_GLOBAL: _ClassVar[Mode]
    MODE_REPLICATED_JOB: _ClassVar[Mode]
    MODE_GLOBAL_JOB: _ClassVar[Mode]

class Protocol(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PROTOCOL_UNSPECIFIED: _ClassVar[Protocol]
    PROTOCOL_TCP: _ClassVar[Protocol]
    PROTOCOL_UDP: _ClassVar[Protocol]

class PublishMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PUBLISH_MODE_UNSPECIFIED: _ClassVar[PublishMode]
    PUBLISH_MODE_INGRESS: _ClassVar[PublishMode]
    PUBLISH_MODE_HOST: _ClassVar[PublishMode]

class MountKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MOUNT_KIND_UNSPECIFIED: _ClassVar[MountKind]
    MOUNT_KIND_VOLUME: _ClassVar[MountKind]
    MOUNT_KIND_BIND: _ClassVar[MountKind]
    MOUNT_KIND_TMPFS: _ClassVar[MountKind]
    MOUNT_KIND_ANONYMOUS: _ClassVar[MountKind]

class RestartCondition(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESTART_CONDITION_UNSPECIFIED: _ClassVar[RestartCondition]
    RESTART_CONDITION_NONE: _ClassVar[RestartCondition]
    RESTART_CONDITION_ON_FAILURE: _ClassVar[RestartCondition]
    RESTART_CONDITION_ANY: _ClassVar[RestartCondition]

class UpdateOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UPDATE_ORDER_UNSPECIFIED: _ClassVar[UpdateOrder]
    UPDATE_ORDER_START_FIRST: _ClassVar[UpdateOrder]
    UPDATE_ORDER_STOP_FIRST: _ClassVar[UpdateOrder]

class FailureAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FAILURE_ACTION_UNSPECIFIED: _ClassVar[FailureAction]
    FAILURE_ACTION_ROLLBACK: _ClassVar[FailureAction]
    FAILURE_ACTION_PAUSE: _ClassVar[FailureAction]
    FAILURE_ACTION_CONTINUE: _ClassVar[FailureAction]

class Condition(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONDITION_UNSPECIFIED: _ClassVar[Condition]
    CONDITION_STARTED: _ClassVar[Condition]
    CONDITION_HEALTHY: _ClassVar[Condition]
    CONDITION_COMPLETED: _ClassVar[Condition]

class Priority(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PRIORITY_UNSPECIFIED: _ClassVar[Priority]
    PRIORITY_LOW: _ClassVar[Priority]
    PRIORITY_NORMAL: _ClassVar[Priority]
    PRIORITY_HIGH: _ClassVar[Priority]
    PRIORITY_SYSTEM: _ClassVar[Priority]

class FileKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FILE_KIND_UNSPECIFIED: _ClassVar[FileKind]
    FILE_KIND_CONFIG: _ClassVar[FileKind]
    FILE_KIND_SECRET: _ClassVar[FileKind]

class Desired(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DESIRED_UNSPECIFIED: _ClassVar[Desired]
    DESIRED_RUN: _ClassVar[Desired]
    DESIRED_STOP: _ClassVar[Desired]

class TaskState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TASK_STATE_UNSPECIFIED: _ClassVar[TaskState]
    TASK_STATE_NEW: _ClassVar[TaskState]
    TASK_STATE_ASSIGNED: _ClassVar[TaskState]
    TASK_STATE_PREPARING: _ClassVar[TaskState]
    TASK_STATE_STARTING: _ClassVar[TaskState]
    TASK_STATE_RUNNING: _ClassVar[TaskState]
    TASK_STATE_STOPPING: _ClassVar[TaskState]
    TASK_STATE_STOPPED: _ClassVar[TaskState]
    TASK_STATE_FAILED: _ClassVar[TaskState]
    TASK_STATE_LOST: _ClassVar[TaskState]
MODE_UNSPECIFIED: Mode
MODE_REPLICATED: Mode
MODE_GLOBAL: Mode
MODE_REPLICATED_JOB: Mode
MODE_GLOBAL_JOB: Mode
PROTOCOL_UNSPECIFIED: Protocol
PROTOCOL_TCP: Protocol
PROTOCOL_UDP: Protocol
PUBLISH_MODE_UNSPECIFIED: PublishMode
PUBLISH_MODE_INGRESS: PublishMode
PUBLISH_MODE_HOST: PublishMode
MOUNT_KIND_UNSPECIFIED: MountKind
MOUNT_KIND_VOLUME: MountKind
MOUNT_KIND_BIND: MountKind
MOUNT_KIND_TMPFS: MountKind
MOUNT_KIND_ANONYMOUS: MountKind
RESTART_CONDITION_UNSPECIFIED: RestartCondition
RESTART_CONDITION_NONE: RestartCondition
RESTART_CONDITION_ON_FAILURE: RestartCondition
RESTART_CONDITION_ANY: RestartCondition
UPDATE_ORDER_UNSPECIFIED: UpdateOrder
UPDATE_ORDER_START_FIRST: UpdateOrder
UPDATE_ORDER_STOP_FIRST: UpdateOrder
FAILURE_ACTION_UNSPECIFIED: FailureAction
FAILURE_ACTION_ROLLBACK: FailureAction
FAILURE_ACTION_PAUSE: FailureAction
FAILURE_ACTION_CONTINUE: FailureAction
CONDITION_UNSPECIFIED: Condition
CONDITION_STARTED: Condition
CONDITION_HEALTHY: Condition
CONDITION_COMPLETED: Condition
PRIORITY_UNSPECIFIED: Priority
PRIORITY_LOW: Priority
PRIORITY_NORMAL: Priority
PRIORITY_HIGH: Priority
PRIORITY_SYSTEM: Priority
FILE_KIND_UNSPECIFIED: FileKind
FILE_KIND_CONFIG: FileKind
FILE_KIND_SECRET: FileKind
DESIRED_UNSPECIFIED: Desired
DESIRED_RUN: Desired
DESIRED_STOP: Desired
TASK_STATE_UNSPECIFIED: TaskState
TASK_STATE_NEW: TaskState
TASK_STATE_ASSIGNED: TaskState
TASK_STATE_PREPARING: TaskState
TASK_STATE_STARTING: TaskState
TASK_STATE_RUNNING: TaskState
TASK_STATE_STOPPING: TaskState
TASK_STATE_STOPPED: TaskState
TASK_STATE_FAILED: TaskState
TASK_STATE_LOST: TaskState

class Resources(_message.Message):
    __slots__ = ("milli_cpus", "memory_bytes", "devices")
    class DevicesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    MILLI_CPUS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    milli_cpus: int
    memory_bytes: int
    devices: _containers.ScalarMap[str, int]
    def __init__(self, milli_cpus: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., devices: _Optional[_Mapping[str, int]] = ...) -> None: ...

class AppKey(_message.Message):
    __slots__ = ("environment", "app")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ...) -> None: ...

class ServiceKey(_message.Message):
    __slots__ = ("environment", "app", "service")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    service: str
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., service: _Optional[str] = ...) -> None: ...

class ReplicaKey(_message.Message):
    __slots__ = ("environment", "app", "service", "number")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    service: str
    number: int
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., service: _Optional[str] = ..., number: _Optional[int] = ...) -> None: ...

class Port(_message.Message):
    __slots__ = ("target", "protocol", "published", "mode", "host_ip", "name", "proxy_protocol", "http2", "application", "ipv6")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    PUBLISHED_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    HOST_IP_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PROXY_PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    HTTP2_FIELD_NUMBER: _ClassVar[int]
    APPLICATION_FIELD_NUMBER: _ClassVar[int]
    IPV6_FIELD_NUMBER: _ClassVar[int]
    target: int
    protocol: Protocol
    published: int
    mode: PublishMode
    host_ip: str
    name: str
    proxy_protocol: bool
    http2: bool
    application: str
    ipv6: bool
    def __init__(self, target: _Optional[int] = ..., protocol: _Optional[_Union[Protocol, str]] = ..., published: _Optional[int] = ..., mode: _Optional[_Union[PublishMode, str]] = ..., host_ip: _Optional[str] = ..., name: _Optional[str] = ..., proxy_protocol: _Optional[bool] = ..., http2: _Optional[bool] = ..., application: _Optional[str] = ..., ipv6: _Optional[bool] = ...) -> None: ...

class Mount(_message.Message):
    __slots__ = ("kind", "target", "source", "read_only", "size_bytes", "mode", "volume", "no_copy", "subpath", "propagation", "create_host_path", "selinux", "recursive", "content")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    NO_COPY_FIELD_NUMBER: _ClassVar[int]
    SUBPATH_FIELD_NUMBER: _ClassVar[int]
    PROPAGATION_FIELD_NUMBER: _ClassVar[int]
    CREATE_HOST_PATH_FIELD_NUMBER: _ClassVar[int]
    SELINUX_FIELD_NUMBER: _ClassVar[int]
    RECURSIVE_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    kind: MountKind
    target: str
    source: str
    read_only: bool
    size_bytes: int
    mode: int
    volume: VolumeSpec
    no_copy: bool
    subpath: str
    propagation: str
    create_host_path: bool
    selinux: str
    recursive: str
    content: str
    def __init__(self, kind: _Optional[_Union[MountKind, str]] = ..., target: _Optional[str] = ..., source: _Optional[str] = ..., read_only: _Optional[bool] = ..., size_bytes: _Optional[int] = ..., mode: _Optional[int] = ..., volume: _Optional[_Union[VolumeSpec, _Mapping]] = ..., no_copy: _Optional[bool] = ..., subpath: _Optional[str] = ..., propagation: _Optional[str] = ..., create_host_path: _Optional[bool] = ..., selinux: _Optional[str] = ..., recursive: _Optional[str] = ..., content: _Optional[str] = ...) -> None: ...

class Healthcheck(_message.Message):
    __slots__ = ("test", "interval_ms", "timeout_ms", "retries", "start_period_ms", "start_interval_ms")
    TEST_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    START_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    START_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    test: _containers.RepeatedScalarFieldContainer[str]
    interval_ms: int
    timeout_ms: int
    retries: int
    start_period_ms: int
    start_interval_ms: int
    def __init__(self, test: _Optional[_Iterable[str]] = ..., interval_ms: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., retries: _Optional[int] = ..., start_period_ms: _Optional[int] = ..., start_interval_ms: _Optional[int] = ...) -> None: ...

class RestartPolicy(_message.Message):
    __slots__ = ("condition", "delay_ms", "delay_max_ms", "attempts_max", "window_ms", "ends_if_lost")
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    DELAY_MAX_MS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_MAX_FIELD_NUMBER: _ClassVar[int]
    WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    ENDS_IF_LOST_FIELD_NUMBER: _ClassVar[int]
    condition: RestartCondition
    delay_ms: int
    delay_max_ms: int
    attempts_max: int
    window_ms: int
    ends_if_lost: bool
    def __init__(self, condition: _Optional[_Union[RestartCondition, str]] = ..., delay_ms: _Optional[int] = ..., delay_max_ms: _Optional[int] = ..., attempts_max: _Optional[int] = ..., window_ms: _Optional[int] = ..., ends_if_lost: _Optional[bool] = ...) -> None: ...

class UpdateConfig(_message.Message):
    __slots__ = ("parallelism", "delay_ms", "order", "failure_action", "monitor_ms", "max_failure_ratio")
    PARALLELISM_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    FAILURE_ACTION_FIELD_NUMBER: _ClassVar[int]
    MONITOR_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURE_RATIO_FIELD_NUMBER: _ClassVar[int]
    parallelism: int
    delay_ms: int
    order: UpdateOrder
    failure_action: FailureAction
    monitor_ms: int
    max_failure_ratio: float
    def __init__(self, parallelism: _Optional[int] = ..., delay_ms: _Optional[int] = ..., order: _Optional[_Union[UpdateOrder, str]] = ..., failure_action: _Optional[_Union[FailureAction, str]] = ..., monitor_ms: _Optional[int] = ..., max_failure_ratio: _Optional[float] = ...) -> None: ...

class Placement(_message.Message):
    __slots__ = ("constraints", "spread", "max_replicas_per_node", "platform")
    CONSTRAINTS_FIELD_NUMBER: _ClassVar[int]
    SPREAD_FIELD_NUMBER: _ClassVar[int]
    MAX_REPLICAS_PER_NODE_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    constraints: _containers.RepeatedScalarFieldContainer[str]
    spread: _containers.RepeatedScalarFieldContainer[str]
    max_replicas_per_node: int
    platform: str
    def __init__(self, constraints: _Optional[_Iterable[str]] = ..., spread: _Optional[_Iterable[str]] = ..., max_replicas_per_node: _Optional[int] = ..., platform: _Optional[str] = ...) -> None: ...

class Dependency(_message.Message):
    __slots__ = ("service", "condition", "required", "restart")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    RESTART_FIELD_NUMBER: _ClassVar[int]
    service: str
    condition: Condition
    required: bool
    restart: bool
    def __init__(self, service: _Optional[str] = ..., condition: _Optional[_Union[Condition, str]] = ..., required: _Optional[bool] = ..., restart: _Optional[bool] = ...) -> None: ...

class Words(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, items: _Optional[_Iterable[str]] = ...) -> None: ...

class ContainerSpec(_message.Message):
    __slots__ = ("image", "entrypoint", "command", "environment", "user", "working_dir", "hostname", "container_name", "labels", "mounts", "stop_grace_period_ms", "stop_signal", "networks", "init", "tty", "stdin_open", "read_only", "tmpfs", "pull_policy", "annotations", "security", "kernel", "logging", "networking", "post_start", "pre_stop", "files", "image_digest", "volumes_from", "sigterm_set")
    class EnvironmentEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class TmpfsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class AnnotationsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    ENTRYPOINT_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    WORKING_DIR_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    MOUNTS_FIELD_NUMBER: _ClassVar[int]
    STOP_GRACE_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    STOP_SIGNAL_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    INIT_FIELD_NUMBER: _ClassVar[int]
    TTY_FIELD_NUMBER: _ClassVar[int]
    STDIN_OPEN_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    TMPFS_FIELD_NUMBER: _ClassVar[int]
    PULL_POLICY_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    SECURITY_FIELD_NUMBER: _ClassVar[int]
    KERNEL_FIELD_NUMBER: _ClassVar[int]
    LOGGING_FIELD_NUMBER: _ClassVar[int]
    NETWORKING_FIELD_NUMBER: _ClassVar[int]
    POST_START_FIELD_NUMBER: _ClassVar[int]
    PRE_STOP_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FROM_FIELD_NUMBER: _ClassVar[int]
    SIGTERM_SET_FIELD_NUMBER: _ClassVar[int]
    image: str
    entrypoint: Words
    command: Words
    environment: _containers.ScalarMap[str, str]
    user: str
    working_dir: str
    hostname: str
    container_name: str
    labels: _containers.ScalarMap[str, str]
    mounts: _containers.RepeatedCompositeFieldContainer[Mount]
    stop_grace_period_ms: int
    stop_signal: str
    networks: _containers.RepeatedScalarFieldContainer[str]
    init: bool
    tty: bool
    stdin_open: bool
    read_only: bool
    tmpfs: _containers.ScalarMap[str, str]
    pull_policy: str
    annotations: _containers.ScalarMap[str, str]
    security: Security
    kernel: Kernel
    logging: Logging
    networking: Networking
    post_start: _containers.RepeatedCompositeFieldContainer[Hook]
    pre_stop: _containers.RepeatedCompositeFieldContainer[Hook]
    files: _containers.RepeatedCompositeFieldContainer[Grant]
    image_digest: str
    volumes_from: _containers.RepeatedScalarFieldContainer[str]
    sigterm_set: bool
    def __init__(self, image: _Optional[str] = ..., entrypoint: _Optional[_Union[Words, _Mapping]] = ..., command: _Optional[_Union[Words, _Mapping]] = ..., environment: _Optional[_Mapping[str, str]] = ..., user: _Optional[str] = ..., working_dir: _Optional[str] = ..., hostname: _Optional[str] = ..., container_name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., mounts: _Optional[_Iterable[_Union[Mount, _Mapping]]] = ..., stop_grace_period_ms: _Optional[int] = ..., stop_signal: _Optional[str] = ..., networks: _Optional[_Iterable[str]] = ..., init: _Optional[bool] = ..., tty: _Optional[bool] = ..., stdin_open: _Optional[bool] = ..., read_only: _Optional[bool] = ..., tmpfs: _Optional[_Mapping[str, str]] = ..., pull_policy: _Optional[str] = ..., annotations: _Optional[_Mapping[str, str]] = ..., security: _Optional[_Union[Security, _Mapping]] = ..., kernel: _Optional[_Union[Kernel, _Mapping]] = ..., logging: _Optional[_Union[Logging, _Mapping]] = ..., networking: _Optional[_Union[Networking, _Mapping]] = ..., post_start: _Optional[_Iterable[_Union[Hook, _Mapping]]] = ..., pre_stop: _Optional[_Iterable[_Union[Hook, _Mapping]]] = ..., files: _Optional[_Iterable[_Union[Grant, _Mapping]]] = ..., image_digest: _Optional[str] = ..., volumes_from: _Optional[_Iterable[str]] = ..., sigterm_set: _Optional[bool] = ...) -> None: ...

class Grant(_message.Message):
    __slots__ = ("kind", "name", "digest", "target", "uid", "gid", "mode")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    GID_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    kind: FileKind
    name: str
    digest: str
    target: str
    uid: int
    gid: int
    mode: int
    def __init__(self, kind: _Optional[_Union[FileKind, str]] = ..., name: _Optional[str] = ..., digest: _Optional[str] = ..., target: _Optional[str] = ..., uid: _Optional[int] = ..., gid: _Optional[int] = ..., mode: _Optional[int] = ...) -> None: ...

class ConfigSpec(_message.Message):
    __slots__ = ("name", "digest")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    name: str
    digest: str
    def __init__(self, name: _Optional[str] = ..., digest: _Optional[str] = ...) -> None: ...

class SecretSpec(_message.Message):
    __slots__ = ("name", "digest", "external", "outside_name")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    OUTSIDE_NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    digest: str
    external: bool
    outside_name: str
    def __init__(self, name: _Optional[str] = ..., digest: _Optional[str] = ..., external: _Optional[bool] = ..., outside_name: _Optional[str] = ...) -> None: ...

class Device(_message.Message):
    __slots__ = ("source", "target", "permissions")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    PERMISSIONS_FIELD_NUMBER: _ClassVar[int]
    source: str
    target: str
    permissions: str
    def __init__(self, source: _Optional[str] = ..., target: _Optional[str] = ..., permissions: _Optional[str] = ...) -> None: ...

class Security(_message.Message):
    __slots__ = ("privileged", "cap_add", "cap_drop", "security_opt", "devices", "device_cgroup_rules", "group_add", "ipc", "pid", "uts", "userns_mode", "cgroup", "runtime", "device_requests")
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    CAP_ADD_FIELD_NUMBER: _ClassVar[int]
    CAP_DROP_FIELD_NUMBER: _ClassVar[int]
    SECURITY_OPT_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    DEVICE_CGROUP_RULES_FIELD_NUMBER: _ClassVar[int]
    GROUP_ADD_FIELD_NUMBER: _ClassVar[int]
    IPC_FIELD_NUMBER: _ClassVar[int]
    PID_FIELD_NUMBER: _ClassVar[int]
    UTS_FIELD_NUMBER: _ClassVar[int]
    USERNS_MODE_FIELD_NUMBER: _ClassVar[int]
    CGROUP_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_FIELD_NUMBER: _ClassVar[int]
    DEVICE_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    privileged: bool
    cap_add: _containers.RepeatedScalarFieldContainer[str]
    cap_drop: _containers.RepeatedScalarFieldContainer[str]
    security_opt: _containers.RepeatedScalarFieldContainer[str]
    devices: _containers.RepeatedCompositeFieldContainer[Device]
    device_cgroup_rules: _containers.RepeatedScalarFieldContainer[str]
    group_add: _containers.RepeatedScalarFieldContainer[str]
    ipc: str
    pid: str
    uts: str
    userns_mode: str
    cgroup: str
    runtime: str
    device_requests: _containers.RepeatedCompositeFieldContainer[DeviceRequest]
    def __init__(self, privileged: _Optional[bool] = ..., cap_add: _Optional[_Iterable[str]] = ..., cap_drop: _Optional[_Iterable[str]] = ..., security_opt: _Optional[_Iterable[str]] = ..., devices: _Optional[_Iterable[_Union[Device, _Mapping]]] = ..., device_cgroup_rules: _Optional[_Iterable[str]] = ..., group_add: _Optional[_Iterable[str]] = ..., ipc: _Optional[str] = ..., pid: _Optional[str] = ..., uts: _Optional[str] = ..., userns_mode: _Optional[str] = ..., cgroup: _Optional[str] = ..., runtime: _Optional[str] = ..., device_requests: _Optional[_Iterable[_Union[DeviceRequest, _Mapping]]] = ...) -> None: ...

class DeviceRequest(_message.Message):
    __slots__ = ("driver", "count", "device_ids", "capabilities", "options")
    class OptionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    DEVICE_IDS_FIELD_NUMBER: _ClassVar[int]
    CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    driver: str
    count: int
    device_ids: _containers.RepeatedScalarFieldContainer[str]
    capabilities: _containers.RepeatedScalarFieldContainer[str]
    options: _containers.ScalarMap[str, str]
    def __init__(self, driver: _Optional[str] = ..., count: _Optional[int] = ..., device_ids: _Optional[_Iterable[str]] = ..., capabilities: _Optional[_Iterable[str]] = ..., options: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Ulimit(_message.Message):
    __slots__ = ("name", "soft", "hard")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOFT_FIELD_NUMBER: _ClassVar[int]
    HARD_FIELD_NUMBER: _ClassVar[int]
    name: str
    soft: int
    hard: int
    def __init__(self, name: _Optional[str] = ..., soft: _Optional[int] = ..., hard: _Optional[int] = ...) -> None: ...

class DeviceRate(_message.Message):
    __slots__ = ("path", "rate")
    PATH_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    path: str
    rate: int
    def __init__(self, path: _Optional[str] = ..., rate: _Optional[int] = ...) -> None: ...

class BlockIo(_message.Message):
    __slots__ = ("weight", "weight_device", "device_read_bps", "device_write_bps", "device_read_iops", "device_write_iops")
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_DEVICE_FIELD_NUMBER: _ClassVar[int]
    DEVICE_READ_BPS_FIELD_NUMBER: _ClassVar[int]
    DEVICE_WRITE_BPS_FIELD_NUMBER: _ClassVar[int]
    DEVICE_READ_IOPS_FIELD_NUMBER: _ClassVar[int]
    DEVICE_WRITE_IOPS_FIELD_NUMBER: _ClassVar[int]
    weight: int
    weight_device: _containers.RepeatedCompositeFieldContainer[DeviceRate]
    device_read_bps: _containers.RepeatedCompositeFieldContainer[DeviceRate]
    device_write_bps: _containers.RepeatedCompositeFieldContainer[DeviceRate]
    device_read_iops: _containers.RepeatedCompositeFieldContainer[DeviceRate]
    device_write_iops: _containers.RepeatedCompositeFieldContainer[DeviceRate]
    def __init__(self, weight: _Optional[int] = ..., weight_device: _Optional[_Iterable[_Union[DeviceRate, _Mapping]]] = ..., device_read_bps: _Optional[_Iterable[_Union[DeviceRate, _Mapping]]] = ..., device_write_bps: _Optional[_Iterable[_Union[DeviceRate, _Mapping]]] = ..., device_read_iops: _Optional[_Iterable[_Union[DeviceRate, _Mapping]]] = ..., device_write_iops: _Optional[_Iterable[_Union[DeviceRate, _Mapping]]] = ...) -> None: ...

class Kernel(_message.Message):
    __slots__ = ("ulimits", "sysctls", "shm_size_bytes", "pids_limit", "memswap_limit_bytes", "mem_swappiness", "oom_kill_disable", "oom_score_adj", "cpuset", "cpu_shares", "cpu_period_us", "cpu_quota_us", "cpu_rt_period_us", "cpu_rt_runtime_us", "cgroup_parent", "storage_opt", "blkio")
    class SysctlsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class StorageOptEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ULIMITS_FIELD_NUMBER: _ClassVar[int]
    SYSCTLS_FIELD_NUMBER: _ClassVar[int]
    SHM_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PIDS_LIMIT_FIELD_NUMBER: _ClassVar[int]
    MEMSWAP_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEM_SWAPPINESS_FIELD_NUMBER: _ClassVar[int]
    OOM_KILL_DISABLE_FIELD_NUMBER: _ClassVar[int]
    OOM_SCORE_ADJ_FIELD_NUMBER: _ClassVar[int]
    CPUSET_FIELD_NUMBER: _ClassVar[int]
    CPU_SHARES_FIELD_NUMBER: _ClassVar[int]
    CPU_PERIOD_US_FIELD_NUMBER: _ClassVar[int]
    CPU_QUOTA_US_FIELD_NUMBER: _ClassVar[int]
    CPU_RT_PERIOD_US_FIELD_NUMBER: _ClassVar[int]
    CPU_RT_RUNTIME_US_FIELD_NUMBER: _ClassVar[int]
    CGROUP_PARENT_FIELD_NUMBER: _ClassVar[int]
    STORAGE_OPT_FIELD_NUMBER: _ClassVar[int]
    BLKIO_FIELD_NUMBER: _ClassVar[int]
    ulimits: _containers.RepeatedCompositeFieldContainer[Ulimit]
    sysctls: _containers.ScalarMap[str, str]
    shm_size_bytes: int
    pids_limit: int
    memswap_limit_bytes: int
    mem_swappiness: int
    oom_kill_disable: bool
    oom_score_adj: int
    cpuset: str
    cpu_shares: int
    cpu_period_us: int
    cpu_quota_us: int
    cpu_rt_period_us: int
    cpu_rt_runtime_us: int
    cgroup_parent: str
    storage_opt: _containers.ScalarMap[str, str]
    blkio: BlockIo
    def __init__(self, ulimits: _Optional[_Iterable[_Union[Ulimit, _Mapping]]] = ..., sysctls: _Optional[_Mapping[str, str]] = ..., shm_size_bytes: _Optional[int] = ..., pids_limit: _Optional[int] = ..., memswap_limit_bytes: _Optional[int] = ..., mem_swappiness: _Optional[int] = ..., oom_kill_disable: _Optional[bool] = ..., oom_score_adj: _Optional[int] = ..., cpuset: _Optional[str] = ..., cpu_shares: _Optional[int] = ..., cpu_period_us: _Optional[int] = ..., cpu_quota_us: _Optional[int] = ..., cpu_rt_period_us: _Optional[int] = ..., cpu_rt_runtime_us: _Optional[int] = ..., cgroup_parent: _Optional[str] = ..., storage_opt: _Optional[_Mapping[str, str]] = ..., blkio: _Optional[_Union[BlockIo, _Mapping]] = ...) -> None: ...

class Logging(_message.Message):
    __slots__ = ("driver", "options")
    class OptionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    driver: str
    options: _containers.ScalarMap[str, str]
    def __init__(self, driver: _Optional[str] = ..., options: _Optional[_Mapping[str, str]] = ...) -> None: ...

class IpamPool(_message.Message):
    __slots__ = ("subnet", "gateway", "ip_range", "aux_addresses")
    class AuxAddressesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SUBNET_FIELD_NUMBER: _ClassVar[int]
    GATEWAY_FIELD_NUMBER: _ClassVar[int]
    IP_RANGE_FIELD_NUMBER: _ClassVar[int]
    AUX_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    subnet: str
    gateway: str
    ip_range: str
    aux_addresses: _containers.ScalarMap[str, str]
    def __init__(self, subnet: _Optional[str] = ..., gateway: _Optional[str] = ..., ip_range: _Optional[str] = ..., aux_addresses: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Ipam(_message.Message):
    __slots__ = ("driver", "options", "pools")
    class OptionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    POOLS_FIELD_NUMBER: _ClassVar[int]
    driver: str
    options: _containers.ScalarMap[str, str]
    pools: _containers.RepeatedCompositeFieldContainer[IpamPool]
    def __init__(self, driver: _Optional[str] = ..., options: _Optional[_Mapping[str, str]] = ..., pools: _Optional[_Iterable[_Union[IpamPool, _Mapping]]] = ...) -> None: ...

class NetworkSpec(_message.Message):
    __slots__ = ("name", "outside_name", "external", "driver", "driver_opts", "internal", "attachable", "enable_ipv6", "labels", "ipam")
    class DriverOptsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    OUTSIDE_NAME_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    DRIVER_OPTS_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_FIELD_NUMBER: _ClassVar[int]
    ATTACHABLE_FIELD_NUMBER: _ClassVar[int]
    ENABLE_IPV6_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    IPAM_FIELD_NUMBER: _ClassVar[int]
    name: str
    outside_name: str
    external: bool
    driver: str
    driver_opts: _containers.ScalarMap[str, str]
    internal: bool
    attachable: bool
    enable_ipv6: bool
    labels: _containers.ScalarMap[str, str]
    ipam: Ipam
    def __init__(self, name: _Optional[str] = ..., outside_name: _Optional[str] = ..., external: _Optional[bool] = ..., driver: _Optional[str] = ..., driver_opts: _Optional[_Mapping[str, str]] = ..., internal: _Optional[bool] = ..., attachable: _Optional[bool] = ..., enable_ipv6: _Optional[bool] = ..., labels: _Optional[_Mapping[str, str]] = ..., ipam: _Optional[_Union[Ipam, _Mapping]] = ...) -> None: ...

class Endpoint(_message.Message):
    __slots__ = ("network", "aliases", "ipv4_address", "ipv6_address", "link_local_ips", "mac_address", "driver_opts", "priority", "gw_priority", "interface_name")
    class DriverOptsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    IPV4_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    IPV6_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    LINK_LOCAL_IPS_FIELD_NUMBER: _ClassVar[int]
    MAC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    DRIVER_OPTS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    GW_PRIORITY_FIELD_NUMBER: _ClassVar[int]
    INTERFACE_NAME_FIELD_NUMBER: _ClassVar[int]
    network: str
    aliases: _containers.RepeatedScalarFieldContainer[str]
    ipv4_address: str
    ipv6_address: str
    link_local_ips: _containers.RepeatedScalarFieldContainer[str]
    mac_address: str
    driver_opts: _containers.ScalarMap[str, str]
    priority: int
    gw_priority: int
    interface_name: str
    def __init__(self, network: _Optional[str] = ..., aliases: _Optional[_Iterable[str]] = ..., ipv4_address: _Optional[str] = ..., ipv6_address: _Optional[str] = ..., link_local_ips: _Optional[_Iterable[str]] = ..., mac_address: _Optional[str] = ..., driver_opts: _Optional[_Mapping[str, str]] = ..., priority: _Optional[int] = ..., gw_priority: _Optional[int] = ..., interface_name: _Optional[str] = ...) -> None: ...

class Networking(_message.Message):
    __slots__ = ("mode", "endpoints", "networks", "dns", "dns_search", "dns_opt", "extra_hosts", "domainname", "mac_address")
    MODE_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    DNS_FIELD_NUMBER: _ClassVar[int]
    DNS_SEARCH_FIELD_NUMBER: _ClassVar[int]
    DNS_OPT_FIELD_NUMBER: _ClassVar[int]
    EXTRA_HOSTS_FIELD_NUMBER: _ClassVar[int]
    DOMAINNAME_FIELD_NUMBER: _ClassVar[int]
    MAC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    mode: str
    endpoints: _containers.RepeatedCompositeFieldContainer[Endpoint]
    networks: _containers.RepeatedCompositeFieldContainer[NetworkSpec]
    dns: _containers.RepeatedScalarFieldContainer[str]
    dns_search: _containers.RepeatedScalarFieldContainer[str]
    dns_opt: _containers.RepeatedScalarFieldContainer[str]
    extra_hosts: _containers.RepeatedScalarFieldContainer[str]
    domainname: str
    mac_address: str
    def __init__(self, mode: _Optional[str] = ..., endpoints: _Optional[_Iterable[_Union[Endpoint, _Mapping]]] = ..., networks: _Optional[_Iterable[_Union[NetworkSpec, _Mapping]]] = ..., dns: _Optional[_Iterable[str]] = ..., dns_search: _Optional[_Iterable[str]] = ..., dns_opt: _Optional[_Iterable[str]] = ..., extra_hosts: _Optional[_Iterable[str]] = ..., domainname: _Optional[str] = ..., mac_address: _Optional[str] = ...) -> None: ...

class Hook(_message.Message):
    __slots__ = ("command", "user", "privileged", "working_dir", "environment")
    class EnvironmentEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    WORKING_DIR_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    command: _containers.RepeatedScalarFieldContainer[str]
    user: str
    privileged: bool
    working_dir: str
    environment: _containers.ScalarMap[str, str]
    def __init__(self, command: _Optional[_Iterable[str]] = ..., user: _Optional[str] = ..., privileged: _Optional[bool] = ..., working_dir: _Optional[str] = ..., environment: _Optional[_Mapping[str, str]] = ...) -> None: ...

class TaskSpec(_message.Message):
    __slots__ = ("container", "reservations", "limits", "ports", "healthcheck", "healthcheck_disabled", "placement", "healthcheck_times")
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    RESERVATIONS_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    HEALTHCHECK_FIELD_NUMBER: _ClassVar[int]
    HEALTHCHECK_DISABLED_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    HEALTHCHECK_TIMES_FIELD_NUMBER: _ClassVar[int]
    container: ContainerSpec
    reservations: Resources
    limits: Resources
    ports: _containers.RepeatedCompositeFieldContainer[Port]
    healthcheck: Healthcheck
    healthcheck_disabled: bool
    placement: Placement
    healthcheck_times: Healthcheck
    def __init__(self, container: _Optional[_Union[ContainerSpec, _Mapping]] = ..., reservations: _Optional[_Union[Resources, _Mapping]] = ..., limits: _Optional[_Union[Resources, _Mapping]] = ..., ports: _Optional[_Iterable[_Union[Port, _Mapping]]] = ..., healthcheck: _Optional[_Union[Healthcheck, _Mapping]] = ..., healthcheck_disabled: _Optional[bool] = ..., placement: _Optional[_Union[Placement, _Mapping]] = ..., healthcheck_times: _Optional[_Union[Healthcheck, _Mapping]] = ...) -> None: ...

class Ingress(_message.Message):
    __slots__ = ("host", "path", "port", "tls", "sticky", "strip")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    STICKY_FIELD_NUMBER: _ClassVar[int]
    STRIP_FIELD_NUMBER: _ClassVar[int]
    host: str
    path: str
    port: int
    tls: str
    sticky: bool
    strip: bool
    def __init__(self, host: _Optional[str] = ..., path: _Optional[str] = ..., port: _Optional[int] = ..., tls: _Optional[str] = ..., sticky: _Optional[bool] = ..., strip: _Optional[bool] = ...) -> None: ...

class Gate(_message.Message):
    __slots__ = ("errors", "p99_ms", "min_requests")
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    P99_MS_FIELD_NUMBER: _ClassVar[int]
    MIN_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    errors: float
    p99_ms: int
    min_requests: int
    def __init__(self, errors: _Optional[float] = ..., p99_ms: _Optional[int] = ..., min_requests: _Optional[int] = ...) -> None: ...

class RolloutSpec(_message.Message):
    __slots__ = ("steps", "bake_ms", "gate", "approve", "deadline_ms")
    STEPS_FIELD_NUMBER: _ClassVar[int]
    BAKE_MS_FIELD_NUMBER: _ClassVar[int]
    GATE_FIELD_NUMBER: _ClassVar[int]
    APPROVE_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    steps: _containers.RepeatedScalarFieldContainer[int]
    bake_ms: int
    gate: Gate
    approve: bool
    deadline_ms: int
    def __init__(self, steps: _Optional[_Iterable[int]] = ..., bake_ms: _Optional[int] = ..., gate: _Optional[_Union[Gate, _Mapping]] = ..., approve: _Optional[bool] = ..., deadline_ms: _Optional[int] = ...) -> None: ...

class Lag(_message.Message):
    __slots__ = ("target", "command", "url", "kafka", "topic", "group")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    KAFKA_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    target: int
    command: _containers.RepeatedScalarFieldContainer[str]
    url: str
    kafka: str
    topic: str
    group: str
    def __init__(self, target: _Optional[int] = ..., command: _Optional[_Iterable[str]] = ..., url: _Optional[str] = ..., kafka: _Optional[str] = ..., topic: _Optional[str] = ..., group: _Optional[str] = ...) -> None: ...

class Bounds(_message.Message):
    __slots__ = ("cron", "timezone", "least", "most")
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIMEZONE_FIELD_NUMBER: _ClassVar[int]
    LEAST_FIELD_NUMBER: _ClassVar[int]
    MOST_FIELD_NUMBER: _ClassVar[int]
    cron: str
    timezone: str
    least: int
    most: int
    def __init__(self, cron: _Optional[str] = ..., timezone: _Optional[str] = ..., least: _Optional[int] = ..., most: _Optional[int] = ...) -> None: ...

class Autoscale(_message.Message):
    __slots__ = ("least", "most", "cpu", "memory", "requests", "latency_ms", "lag", "schedule", "down_after_ms")
    LEAST_FIELD_NUMBER: _ClassVar[int]
    MOST_FIELD_NUMBER: _ClassVar[int]
    CPU_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    LATENCY_MS_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    DOWN_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    least: int
    most: int
    cpu: float
    memory: float
    requests: float
    latency_ms: int
    lag: Lag
    schedule: _containers.RepeatedCompositeFieldContainer[Bounds]
    down_after_ms: int
    def __init__(self, least: _Optional[int] = ..., most: _Optional[int] = ..., cpu: _Optional[float] = ..., memory: _Optional[float] = ..., requests: _Optional[float] = ..., latency_ms: _Optional[int] = ..., lag: _Optional[_Union[Lag, _Mapping]] = ..., schedule: _Optional[_Iterable[_Union[Bounds, _Mapping]]] = ..., down_after_ms: _Optional[int] = ...) -> None: ...

class ServiceSpec(_message.Message):
    __slots__ = ("name", "task", "mode", "replicas", "restart", "update", "depends_on", "priority", "labels", "ingress", "rollout", "autoscale", "may_finish")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    RESTART_FIELD_NUMBER: _ClassVar[int]
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    DEPENDS_ON_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    AUTOSCALE_FIELD_NUMBER: _ClassVar[int]
    MAY_FINISH_FIELD_NUMBER: _ClassVar[int]
    name: str
    task: TaskSpec
    mode: Mode
    replicas: int
    restart: RestartPolicy
    update: UpdateConfig
    depends_on: _containers.RepeatedCompositeFieldContainer[Dependency]
    priority: Priority
    labels: _containers.ScalarMap[str, str]
    ingress: _containers.RepeatedCompositeFieldContainer[Ingress]
    rollout: RolloutSpec
    autoscale: Autoscale
    may_finish: bool
    def __init__(self, name: _Optional[str] = ..., task: _Optional[_Union[TaskSpec, _Mapping]] = ..., mode: _Optional[_Union[Mode, str]] = ..., replicas: _Optional[int] = ..., restart: _Optional[_Union[RestartPolicy, _Mapping]] = ..., update: _Optional[_Union[UpdateConfig, _Mapping]] = ..., depends_on: _Optional[_Iterable[_Union[Dependency, _Mapping]]] = ..., priority: _Optional[_Union[Priority, str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., ingress: _Optional[_Iterable[_Union[Ingress, _Mapping]]] = ..., rollout: _Optional[_Union[RolloutSpec, _Mapping]] = ..., autoscale: _Optional[_Union[Autoscale, _Mapping]] = ..., may_finish: _Optional[bool] = ...) -> None: ...

class VolumeSpec(_message.Message):
    __slots__ = ("name", "external", "labels", "outside_name", "driver", "driver_opts")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class DriverOptsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    OUTSIDE_NAME_FIELD_NUMBER: _ClassVar[int]
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    DRIVER_OPTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    external: bool
    labels: _containers.ScalarMap[str, str]
    outside_name: str
    driver: str
    driver_opts: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., external: _Optional[bool] = ..., labels: _Optional[_Mapping[str, str]] = ..., outside_name: _Optional[str] = ..., driver: _Optional[str] = ..., driver_opts: _Optional[_Mapping[str, str]] = ...) -> None: ...

class AppSpec(_message.Message):
    __slots__ = ("name", "services", "volumes", "configs", "secrets")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    name: str
    services: _containers.RepeatedCompositeFieldContainer[ServiceSpec]
    volumes: _containers.RepeatedCompositeFieldContainer[VolumeSpec]
    configs: _containers.RepeatedCompositeFieldContainer[ConfigSpec]
    secrets: _containers.RepeatedCompositeFieldContainer[SecretSpec]
    def __init__(self, name: _Optional[str] = ..., services: _Optional[_Iterable[_Union[ServiceSpec, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[VolumeSpec, _Mapping]]] = ..., configs: _Optional[_Iterable[_Union[ConfigSpec, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[SecretSpec, _Mapping]]] = ...) -> None: ...

class Assignment(_message.Message):
    __slots__ = ("task", "replica", "release", "desired", "spec", "trace", "beside", "make_paths", "allowed", "keep_unhealthy", "reserved", "started", "ingress_port", "ingress_answers", "starting", "paths_to_make", "has_few_attempts", "database_on", "fillers", "fillers_own")
    class BesideEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TASK_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    DESIRED_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    TRACE_FIELD_NUMBER: _ClassVar[int]
    BESIDE_FIELD_NUMBER: _ClassVar[int]
    MAKE_PATHS_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    KEEP_UNHEALTHY_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    INGRESS_PORT_FIELD_NUMBER: _ClassVar[int]
    INGRESS_ANSWERS_FIELD_NUMBER: _ClassVar[int]
    STARTING_FIELD_NUMBER: _ClassVar[int]
    PATHS_TO_MAKE_FIELD_NUMBER: _ClassVar[int]
    HAS_FEW_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    DATABASE_ON_FIELD_NUMBER: _ClassVar[int]
    FILLERS_FIELD_NUMBER: _ClassVar[int]
    FILLERS_OWN_FIELD_NUMBER: _ClassVar[int]
    task: int
    replica: ReplicaKey
    release: int
    desired: Desired
    spec: TaskSpec
    trace: str
    beside: _containers.ScalarMap[str, int]
    make_paths: bool
    allowed: Words
    keep_unhealthy: bool
    reserved: _containers.RepeatedScalarFieldContainer[str]
    started: bool
    ingress_port: int
    ingress_answers: bool
    starting: bool
    paths_to_make: Words
    has_few_attempts: bool
    database_on: str
    fillers: _containers.RepeatedCompositeFieldContainer[Filler]
    fillers_own: bool
    def __init__(self, task: _Optional[int] = ..., replica: _Optional[_Union[ReplicaKey, _Mapping]] = ..., release: _Optional[int] = ..., desired: _Optional[_Union[Desired, str]] = ..., spec: _Optional[_Union[TaskSpec, _Mapping]] = ..., trace: _Optional[str] = ..., beside: _Optional[_Mapping[str, int]] = ..., make_paths: _Optional[bool] = ..., allowed: _Optional[_Union[Words, _Mapping]] = ..., keep_unhealthy: _Optional[bool] = ..., reserved: _Optional[_Iterable[str]] = ..., started: _Optional[bool] = ..., ingress_port: _Optional[int] = ..., ingress_answers: _Optional[bool] = ..., starting: _Optional[bool] = ..., paths_to_make: _Optional[_Union[Words, _Mapping]] = ..., has_few_attempts: _Optional[bool] = ..., database_on: _Optional[str] = ..., fillers: _Optional[_Iterable[_Union[Filler, _Mapping]]] = ..., fillers_own: _Optional[bool] = ...) -> None: ...

class Filler(_message.Message):
    __slots__ = ("service", "image", "image_digest", "pull_policy", "platform", "folders")
    class FoldersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    PULL_POLICY_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    FOLDERS_FIELD_NUMBER: _ClassVar[int]
    service: str
    image: str
    image_digest: str
    pull_policy: str
    platform: str
    folders: _containers.ScalarMap[str, str]
    def __init__(self, service: _Optional[str] = ..., image: _Optional[str] = ..., image_digest: _Optional[str] = ..., pull_policy: _Optional[str] = ..., platform: _Optional[str] = ..., folders: _Optional[_Mapping[str, str]] = ...) -> None: ...

class BoundPort(_message.Message):
    __slots__ = ("container", "host", "address", "protocol", "direct")
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    DIRECT_FIELD_NUMBER: _ClassVar[int]
    container: int
    host: int
    address: str
    protocol: str
    direct: str
    def __init__(self, container: _Optional[int] = ..., host: _Optional[int] = ..., address: _Optional[str] = ..., protocol: _Optional[str] = ..., direct: _Optional[str] = ...) -> None: ...

class Report(_message.Message):
    __slots__ = ("task", "state", "ready", "message", "exit_code", "oom_killed", "image_missing", "container_id", "image_id", "ports", "started_at", "finished_at", "path_missing", "unseen", "keeps", "unhealthy", "has_paths", "gone", "told_to_stop", "made_paths", "missing_paths", "found_paths", "starts_empty", "ports_unused")
    TASK_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    OOM_KILLED_FIELD_NUMBER: _ClassVar[int]
    IMAGE_MISSING_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_ID_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_FIELD_NUMBER: _ClassVar[int]
    PATH_MISSING_FIELD_NUMBER: _ClassVar[int]
    UNSEEN_FIELD_NUMBER: _ClassVar[int]
    KEEPS_FIELD_NUMBER: _ClassVar[int]
    UNHEALTHY_FIELD_NUMBER: _ClassVar[int]
    HAS_PATHS_FIELD_NUMBER: _ClassVar[int]
    GONE_FIELD_NUMBER: _ClassVar[int]
    TOLD_TO_STOP_FIELD_NUMBER: _ClassVar[int]
    MADE_PATHS_FIELD_NUMBER: _ClassVar[int]
    MISSING_PATHS_FIELD_NUMBER: _ClassVar[int]
    FOUND_PATHS_FIELD_NUMBER: _ClassVar[int]
    STARTS_EMPTY_FIELD_NUMBER: _ClassVar[int]
    PORTS_UNUSED_FIELD_NUMBER: _ClassVar[int]
    task: int
    state: TaskState
    ready: bool
    message: str
    exit_code: int
    oom_killed: bool
    image_missing: bool
    container_id: str
    image_id: str
    ports: _containers.RepeatedCompositeFieldContainer[BoundPort]
    started_at: int
    finished_at: int
    path_missing: bool
    unseen: bool
    keeps: Words
    unhealthy: bool
    has_paths: bool
    gone: bool
    told_to_stop: bool
    made_paths: _containers.RepeatedScalarFieldContainer[str]
    missing_paths: _containers.RepeatedScalarFieldContainer[str]
    found_paths: _containers.RepeatedScalarFieldContainer[str]
    starts_empty: bool
    ports_unused: bool
    def __init__(self, task: _Optional[int] = ..., state: _Optional[_Union[TaskState, str]] = ..., ready: _Optional[bool] = ..., message: _Optional[str] = ..., exit_code: _Optional[int] = ..., oom_killed: _Optional[bool] = ..., image_missing: _Optional[bool] = ..., container_id: _Optional[str] = ..., image_id: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[BoundPort, _Mapping]]] = ..., started_at: _Optional[int] = ..., finished_at: _Optional[int] = ..., path_missing: _Optional[bool] = ..., unseen: _Optional[bool] = ..., keeps: _Optional[_Union[Words, _Mapping]] = ..., unhealthy: _Optional[bool] = ..., has_paths: _Optional[bool] = ..., gone: _Optional[bool] = ..., told_to_stop: _Optional[bool] = ..., made_paths: _Optional[_Iterable[str]] = ..., missing_paths: _Optional[_Iterable[str]] = ..., found_paths: _Optional[_Iterable[str]] = ..., starts_empty: _Optional[bool] = ..., ports_unused: _Optional[bool] = ...) -> None: ...

class NodeFacts(_message.Message):
    __slots__ = ("name", "address", "os", "arch", "capacity", "disk_bytes", "labels", "runtime", "runtime_version", "agent_version", "kernel", "volumes", "trouble", "proxy", "machine", "can_hold", "blocks", "routed", "disk_full", "container_network", "disk_read_only", "outside_volumes", "ips", "only_other_disk_full")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    OS_FIELD_NUMBER: _ClassVar[int]
    ARCH_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_VERSION_FIELD_NUMBER: _ClassVar[int]
    AGENT_VERSION_FIELD_NUMBER: _ClassVar[int]
    KERNEL_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    PROXY_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    CAN_HOLD_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    ROUTED_FIELD_NUMBER: _ClassVar[int]
    DISK_FULL_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_NETWORK_FIELD_NUMBER: _ClassVar[int]
    DISK_READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    OUTSIDE_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    IPS_FIELD_NUMBER: _ClassVar[int]
    ONLY_OTHER_DISK_FULL_FIELD_NUMBER: _ClassVar[int]
    name: str
    address: str
    os: str
    arch: str
    capacity: Resources
    disk_bytes: int
    labels: _containers.ScalarMap[str, str]
    runtime: str
    runtime_version: str
    agent_version: str
    kernel: str
    volumes: _containers.RepeatedScalarFieldContainer[str]
    trouble: str
    proxy: str
    machine: str
    can_hold: bool
    blocks: int
    routed: _containers.RepeatedScalarFieldContainer[str]
    disk_full: bool
    container_network: str
    disk_read_only: bool
    outside_volumes: _containers.RepeatedScalarFieldContainer[str]
    ips: _containers.RepeatedScalarFieldContainer[str]
    only_other_disk_full: bool
    def __init__(self, name: _Optional[str] = ..., address: _Optional[str] = ..., os: _Optional[str] = ..., arch: _Optional[str] = ..., capacity: _Optional[_Union[Resources, _Mapping]] = ..., disk_bytes: _Optional[int] = ..., labels: _Optional[_Mapping[str, str]] = ..., runtime: _Optional[str] = ..., runtime_version: _Optional[str] = ..., agent_version: _Optional[str] = ..., kernel: _Optional[str] = ..., volumes: _Optional[_Iterable[str]] = ..., trouble: _Optional[str] = ..., proxy: _Optional[str] = ..., machine: _Optional[str] = ..., can_hold: _Optional[bool] = ..., blocks: _Optional[int] = ..., routed: _Optional[_Iterable[str]] = ..., disk_full: _Optional[bool] = ..., container_network: _Optional[str] = ..., disk_read_only: _Optional[bool] = ..., outside_volumes: _Optional[_Iterable[str]] = ..., ips: _Optional[_Iterable[str]] = ..., only_other_disk_full: _Optional[bool] = ...) -> None: ...

class Target(_message.Message):
    __slots__ = ("task", "number", "revision", "node", "ports", "weight", "proxy_protocol", "http2")
    TASK_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    PROXY_PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    HTTP2_FIELD_NUMBER: _ClassVar[int]
    task: int
    number: int
    revision: int
    node: str
    ports: _containers.RepeatedCompositeFieldContainer[BoundPort]
    weight: int
    proxy_protocol: _containers.RepeatedScalarFieldContainer[int]
    http2: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, task: _Optional[int] = ..., number: _Optional[int] = ..., revision: _Optional[int] = ..., node: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[BoundPort, _Mapping]]] = ..., weight: _Optional[int] = ..., proxy_protocol: _Optional[_Iterable[int]] = ..., http2: _Optional[_Iterable[int]] = ...) -> None: ...

class Detour(_message.Message):
    __slots__ = ("revision", "port")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    revision: int
    port: int
    def __init__(self, revision: _Optional[int] = ..., port: _Optional[int] = ...) -> None: ...

class Listen(_message.Message):
    __slots__ = ("target", "protocol", "published", "host_ip", "application", "detours")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    PUBLISHED_FIELD_NUMBER: _ClassVar[int]
    HOST_IP_FIELD_NUMBER: _ClassVar[int]
    APPLICATION_FIELD_NUMBER: _ClassVar[int]
    DETOURS_FIELD_NUMBER: _ClassVar[int]
    target: int
    protocol: str
    published: int
    host_ip: str
    application: str
    detours: _containers.RepeatedCompositeFieldContainer[Detour]
    def __init__(self, target: _Optional[int] = ..., protocol: _Optional[str] = ..., published: _Optional[int] = ..., host_ip: _Optional[str] = ..., application: _Optional[str] = ..., detours: _Optional[_Iterable[_Union[Detour, _Mapping]]] = ...) -> None: ...

class Rule(_message.Message):
    __slots__ = ("host", "path", "target", "certificate", "challenge", "sticky", "strip", "awaits_certificate", "detours")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    STICKY_FIELD_NUMBER: _ClassVar[int]
    STRIP_FIELD_NUMBER: _ClassVar[int]
    AWAITS_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    DETOURS_FIELD_NUMBER: _ClassVar[int]
    host: str
    path: str
    target: int
    certificate: str
    challenge: str
    sticky: bool
    strip: bool
    awaits_certificate: bool
    detours: _containers.RepeatedCompositeFieldContainer[Detour]
    def __init__(self, host: _Optional[str] = ..., path: _Optional[str] = ..., target: _Optional[int] = ..., certificate: _Optional[str] = ..., challenge: _Optional[str] = ..., sticky: _Optional[bool] = ..., strip: _Optional[bool] = ..., awaits_certificate: _Optional[bool] = ..., detours: _Optional[_Iterable[_Union[Detour, _Mapping]]] = ...) -> None: ...

class Route(_message.Message):
    __slots__ = ("service", "place", "names", "listens", "rules", "targets", "networks", "on_node", "on_demand", "counts_requests", "aliases")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    LISTENS_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    ON_NODE_FIELD_NUMBER: _ClassVar[int]
    ON_DEMAND_FIELD_NUMBER: _ClassVar[int]
    COUNTS_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    service: ServiceKey
    place: int
    names: _containers.RepeatedScalarFieldContainer[str]
    listens: _containers.RepeatedCompositeFieldContainer[Listen]
    rules: _containers.RepeatedCompositeFieldContainer[Rule]
    targets: _containers.RepeatedCompositeFieldContainer[Target]
    networks: _containers.RepeatedScalarFieldContainer[str]
    on_node: bool
    on_demand: bool
    counts_requests: bool
    aliases: _containers.RepeatedCompositeFieldContainer[Alias]
    def __init__(self, service: _Optional[_Union[ServiceKey, _Mapping]] = ..., place: _Optional[int] = ..., names: _Optional[_Iterable[str]] = ..., listens: _Optional[_Iterable[_Union[Listen, _Mapping]]] = ..., rules: _Optional[_Iterable[_Union[Rule, _Mapping]]] = ..., targets: _Optional[_Iterable[_Union[Target, _Mapping]]] = ..., networks: _Optional[_Iterable[str]] = ..., on_node: _Optional[bool] = ..., on_demand: _Optional[bool] = ..., counts_requests: _Optional[bool] = ..., aliases: _Optional[_Iterable[_Union[Alias, _Mapping]]] = ...) -> None: ...

class Alias(_message.Message):
    __slots__ = ("name", "networks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    networks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., networks: _Optional[_Iterable[str]] = ...) -> None: ...

class Trouble(_message.Message):
    __slots__ = ("service", "message", "elsewhere")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ELSEWHERE_FIELD_NUMBER: _ClassVar[int]
    service: ServiceKey
    message: str
    elsewhere: bool
    def __init__(self, service: _Optional[_Union[ServiceKey, _Mapping]] = ..., message: _Optional[str] = ..., elsewhere: _Optional[bool] = ...) -> None: ...

class Traffic(_message.Message):
    __slots__ = ("service", "revision", "requests", "errors", "latency_ms", "sessions", "attempts", "dropped", "hung", "expired_ms", "cancelled", "retried_ms")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    LATENCY_MS_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    HUNG_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_MS_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    RETRIED_MS_FIELD_NUMBER: _ClassVar[int]
    service: ServiceKey
    revision: int
    requests: int
    errors: int
    latency_ms: _containers.RepeatedScalarFieldContainer[int]
    sessions: int
    attempts: int
    dropped: int
    hung: int
    expired_ms: _containers.RepeatedScalarFieldContainer[int]
    cancelled: int
    retried_ms: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, service: _Optional[_Union[ServiceKey, _Mapping]] = ..., revision: _Optional[int] = ..., requests: _Optional[int] = ..., errors: _Optional[int] = ..., latency_ms: _Optional[_Iterable[int]] = ..., sessions: _Optional[int] = ..., attempts: _Optional[int] = ..., dropped: _Optional[int] = ..., hung: _Optional[int] = ..., expired_ms: _Optional[_Iterable[int]] = ..., cancelled: _Optional[int] = ..., retried_ms: _Optional[_Iterable[int]] = ...) -> None: ...

class Seen(_message.Message):
    __slots__ = ("version", "settled", "troubles", "busy", "requests", "endless")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    TROUBLES_FIELD_NUMBER: _ClassVar[int]
    BUSY_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    ENDLESS_FIELD_NUMBER: _ClassVar[int]
    version: int
    settled: int
    troubles: _containers.RepeatedCompositeFieldContainer[Trouble]
    busy: _containers.RepeatedScalarFieldContainer[int]
    requests: _containers.RepeatedScalarFieldContainer[int]
    endless: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, version: _Optional[int] = ..., settled: _Optional[int] = ..., troubles: _Optional[_Iterable[_Union[Trouble, _Mapping]]] = ..., busy: _Optional[_Iterable[int]] = ..., requests: _Optional[_Iterable[int]] = ..., endless: _Optional[_Iterable[int]] = ...) -> None: ...

class Usage(_message.Message):
    __slots__ = ("milli_cpus", "memory_bytes", "disk_bytes", "tasks", "trouble", "lan_addresses", "shut_in")
    MILLI_CPUS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    LAN_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    SHUT_IN_FIELD_NUMBER: _ClassVar[int]
    milli_cpus: int
    memory_bytes: int
    disk_bytes: int
    tasks: int
    trouble: str
    lan_addresses: _containers.RepeatedCompositeFieldContainer[LanAddress]
    shut_in: _containers.RepeatedCompositeFieldContainer[ShutIn]
    def __init__(self, milli_cpus: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., disk_bytes: _Optional[int] = ..., tasks: _Optional[int] = ..., trouble: _Optional[str] = ..., lan_addresses: _Optional[_Iterable[_Union[LanAddress, _Mapping]]] = ..., shut_in: _Optional[_Iterable[_Union[ShutIn, _Mapping]]] = ...) -> None: ...

class ShutIn(_message.Message):
    __slots__ = ("replica", "network")
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    replica: ReplicaKey
    network: str
    def __init__(self, replica: _Optional[_Union[ReplicaKey, _Mapping]] = ..., network: _Optional[str] = ...) -> None: ...

class LanAddress(_message.Message):
    __slots__ = ("replica", "network", "address", "lacks_bridge", "is_cut_off")
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    LACKS_BRIDGE_FIELD_NUMBER: _ClassVar[int]
    IS_CUT_OFF_FIELD_NUMBER: _ClassVar[int]
    replica: ReplicaKey
    network: str
    address: str
    lacks_bridge: bool
    is_cut_off: bool
    def __init__(self, replica: _Optional[_Union[ReplicaKey, _Mapping]] = ..., network: _Optional[str] = ..., address: _Optional[str] = ..., lacks_bridge: _Optional[bool] = ..., is_cut_off: _Optional[bool] = ...) -> None: ...

class TaskMetrics(_message.Message):
    __slots__ = ("task", "at", "cpu_millis", "memory_bytes", "memory_limit_bytes", "received_bytes_s", "sent_bytes_s", "read_bytes_s", "written_bytes_s", "processes", "throttled_share", "oom_kills")
    TASK_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    CPU_MILLIS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_S_FIELD_NUMBER: _ClassVar[int]
    SENT_BYTES_S_FIELD_NUMBER: _ClassVar[int]
    READ_BYTES_S_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_BYTES_S_FIELD_NUMBER: _ClassVar[int]
    PROCESSES_FIELD_NUMBER: _ClassVar[int]
    THROTTLED_SHARE_FIELD_NUMBER: _ClassVar[int]
    OOM_KILLS_FIELD_NUMBER: _ClassVar[int]
    task: int
    at: int
    cpu_millis: int
    memory_bytes: int
    memory_limit_bytes: int
    received_bytes_s: int
    sent_bytes_s: int
    read_bytes_s: int
    written_bytes_s: int
    processes: int
    throttled_share: float
    oom_kills: int
    def __init__(self, task: _Optional[int] = ..., at: _Optional[int] = ..., cpu_millis: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., memory_limit_bytes: _Optional[int] = ..., received_bytes_s: _Optional[int] = ..., sent_bytes_s: _Optional[int] = ..., read_bytes_s: _Optional[int] = ..., written_bytes_s: _Optional[int] = ..., processes: _Optional[int] = ..., throttled_share: _Optional[float] = ..., oom_kills: _Optional[int] = ...) -> None: ...

class DiskMetrics(_message.Message):
    __slots__ = ("path", "total_bytes", "free_bytes", "used_inodes_share")
    PATH_FIELD_NUMBER: _ClassVar[int]
    TOTAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_INODES_SHARE_FIELD_NUMBER: _ClassVar[int]
    path: str
    total_bytes: int
    free_bytes: int
    used_inodes_share: float
    def __init__(self, path: _Optional[str] = ..., total_bytes: _Optional[int] = ..., free_bytes: _Optional[int] = ..., used_inodes_share: _Optional[float] = ...) -> None: ...

class NodeMetrics(_message.Message):
    __slots__ = ("cpu_millis", "memory_bytes", "load", "cpu_pressure", "memory_pressure", "io_pressure", "received_bytes_s", "sent_bytes_s", "disks")
    CPU_MILLIS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    CPU_PRESSURE_FIELD_NUMBER: _ClassVar[int]
    MEMORY_PRESSURE_FIELD_NUMBER: _ClassVar[int]
    IO_PRESSURE_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_S_FIELD_NUMBER: _ClassVar[int]
    SENT_BYTES_S_FIELD_NUMBER: _ClassVar[int]
    DISKS_FIELD_NUMBER: _ClassVar[int]
    cpu_millis: int
    memory_bytes: int
    load: float
    cpu_pressure: float
    memory_pressure: float
    io_pressure: float
    received_bytes_s: int
    sent_bytes_s: int
    disks: _containers.RepeatedCompositeFieldContainer[DiskMetrics]
    def __init__(self, cpu_millis: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., load: _Optional[float] = ..., cpu_pressure: _Optional[float] = ..., memory_pressure: _Optional[float] = ..., io_pressure: _Optional[float] = ..., received_bytes_s: _Optional[int] = ..., sent_bytes_s: _Optional[int] = ..., disks: _Optional[_Iterable[_Union[DiskMetrics, _Mapping]]] = ...) -> None: ...

class MetricsReport(_message.Message):
    __slots__ = ("node", "tasks")
    NODE_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    node: NodeMetrics
    tasks: _containers.RepeatedCompositeFieldContainer[TaskMetrics]
    def __init__(self, node: _Optional[_Union[NodeMetrics, _Mapping]] = ..., tasks: _Optional[_Iterable[_Union[TaskMetrics, _Mapping]]] = ...) -> None: ...

class Amounts(_message.Message):
    __slots__ = ("cpus", "memory_bytes", "devices")
    class DevicesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    CPUS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    cpus: float
    memory_bytes: int
    devices: _containers.ScalarMap[str, int]
    def __init__(self, cpus: _Optional[float] = ..., memory_bytes: _Optional[int] = ..., devices: _Optional[_Mapping[str, int]] = ...) -> None: ...

class NodeView(_message.Message):
    __slots__ = ("name", "state", "state_since", "availability", "address", "zone", "labels", "resources", "reserved", "used", "tasks", "os", "arch", "runtime", "runtime_version", "agent_version", "kernel", "joined_at", "heard_at", "proxy", "proxy_late", "troubles", "jobs", "jobs_until", "obstacles", "blocks", "without_blocks", "mesh", "tied_tasks", "last_images", "idle_data", "databases", "moving", "kept", "stops_lost_tasks")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    STATE_SINCE_FIELD_NUMBER: _ClassVar[int]
    AVAILABILITY_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    OS_FIELD_NUMBER: _ClassVar[int]
    ARCH_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_VERSION_FIELD_NUMBER: _ClassVar[int]
    AGENT_VERSION_FIELD_NUMBER: _ClassVar[int]
    KERNEL_FIELD_NUMBER: _ClassVar[int]
    JOINED_AT_FIELD_NUMBER: _ClassVar[int]
    HEARD_AT_FIELD_NUMBER: _ClassVar[int]
    PROXY_FIELD_NUMBER: _ClassVar[int]
    PROXY_LATE_FIELD_NUMBER: _ClassVar[int]
    TROUBLES_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    JOBS_UNTIL_FIELD_NUMBER: _ClassVar[int]
    OBSTACLES_FIELD_NUMBER: _ClassVar[int]
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_BLOCKS_FIELD_NUMBER: _ClassVar[int]
    MESH_FIELD_NUMBER: _ClassVar[int]
    TIED_TASKS_FIELD_NUMBER: _ClassVar[int]
    LAST_IMAGES_FIELD_NUMBER: _ClassVar[int]
    IDLE_DATA_FIELD_NUMBER: _ClassVar[int]
    DATABASES_FIELD_NUMBER: _ClassVar[int]
    MOVING_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    STOPS_LOST_TASKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: str
    state_since: int
    availability: str
    address: str
    zone: str
    labels: _containers.ScalarMap[str, str]
    resources: Amounts
    reserved: Amounts
    used: Amounts
    tasks: int
    os: str
    arch: str
    runtime: str
    runtime_version: str
    agent_version: str
    kernel: str
    joined_at: int
    heard_at: int
    proxy: str
    proxy_late: bool
    troubles: _containers.RepeatedScalarFieldContainer[str]
    jobs: _containers.RepeatedScalarFieldContainer[str]
    jobs_until: int
    obstacles: _containers.RepeatedScalarFieldContainer[str]
    blocks: _containers.RepeatedScalarFieldContainer[str]
    without_blocks: str
    mesh: MeshView
    tied_tasks: int
    last_images: _containers.RepeatedScalarFieldContainer[str]
    idle_data: _containers.RepeatedScalarFieldContainer[str]
    databases: _containers.RepeatedScalarFieldContainer[str]
    moving: _containers.RepeatedScalarFieldContainer[str]
    kept: _containers.RepeatedScalarFieldContainer[str]
    stops_lost_tasks: bool
    def __init__(self, name: _Optional[str] = ..., state: _Optional[str] = ..., state_since: _Optional[int] = ..., availability: _Optional[str] = ..., address: _Optional[str] = ..., zone: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., resources: _Optional[_Union[Amounts, _Mapping]] = ..., reserved: _Optional[_Union[Amounts, _Mapping]] = ..., used: _Optional[_Union[Amounts, _Mapping]] = ..., tasks: _Optional[int] = ..., os: _Optional[str] = ..., arch: _Optional[str] = ..., runtime: _Optional[str] = ..., runtime_version: _Optional[str] = ..., agent_version: _Optional[str] = ..., kernel: _Optional[str] = ..., joined_at: _Optional[int] = ..., heard_at: _Optional[int] = ..., proxy: _Optional[str] = ..., proxy_late: _Optional[bool] = ..., troubles: _Optional[_Iterable[str]] = ..., jobs: _Optional[_Iterable[str]] = ..., jobs_until: _Optional[int] = ..., obstacles: _Optional[_Iterable[str]] = ..., blocks: _Optional[_Iterable[str]] = ..., without_blocks: _Optional[str] = ..., mesh: _Optional[_Union[MeshView, _Mapping]] = ..., tied_tasks: _Optional[int] = ..., last_images: _Optional[_Iterable[str]] = ..., idle_data: _Optional[_Iterable[str]] = ..., databases: _Optional[_Iterable[str]] = ..., moving: _Optional[_Iterable[str]] = ..., kept: _Optional[_Iterable[str]] = ..., stops_lost_tasks: _Optional[bool] = ...) -> None: ...

class MeshView(_message.Message):
    __slots__ = ("way", "mtu", "trouble", "peers", "lacks_conntrack")
    WAY_FIELD_NUMBER: _ClassVar[int]
    MTU_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    LACKS_CONNTRACK_FIELD_NUMBER: _ClassVar[int]
    way: str
    mtu: int
    trouble: str
    peers: _containers.RepeatedCompositeFieldContainer[MeshPeerView]
    lacks_conntrack: bool
    def __init__(self, way: _Optional[str] = ..., mtu: _Optional[int] = ..., trouble: _Optional[str] = ..., peers: _Optional[_Iterable[_Union[MeshPeerView, _Mapping]]] = ..., lacks_conntrack: _Optional[bool] = ...) -> None: ...

class MeshPeerView(_message.Message):
    __slots__ = ("name", "handshake_seconds", "answers")
    NAME_FIELD_NUMBER: _ClassVar[int]
    HANDSHAKE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    name: str
    handshake_seconds: int
    answers: bool
    def __init__(self, name: _Optional[str] = ..., handshake_seconds: _Optional[int] = ..., answers: _Optional[bool] = ...) -> None: ...

class TrafficView(_message.Message):
    __slots__ = ("seconds", "requests", "requests_per_second", "error_ratio", "p50_ms", "p99_ms")
    SECONDS_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    ERROR_RATIO_FIELD_NUMBER: _ClassVar[int]
    P50_MS_FIELD_NUMBER: _ClassVar[int]
    P99_MS_FIELD_NUMBER: _ClassVar[int]
    seconds: float
    requests: int
    requests_per_second: float
    error_ratio: float
    p50_ms: int
    p99_ms: int
    def __init__(self, seconds: _Optional[float] = ..., requests: _Optional[int] = ..., requests_per_second: _Optional[float] = ..., error_ratio: _Optional[float] = ..., p50_ms: _Optional[int] = ..., p99_ms: _Optional[int] = ...) -> None: ...

class EndpointView(_message.Message):
    __slots__ = ("replica", "node", "release", "state", "weight", "ports")
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    replica: str
    node: str
    release: int
    state: str
    weight: float
    ports: _containers.RepeatedCompositeFieldContainer[BoundPort]
    def __init__(self, replica: _Optional[str] = ..., node: _Optional[str] = ..., release: _Optional[int] = ..., state: _Optional[str] = ..., weight: _Optional[float] = ..., ports: _Optional[_Iterable[_Union[BoundPort, _Mapping]]] = ...) -> None: ...

class RuleView(_message.Message):
    __slots__ = ("host", "path", "port", "tls")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    host: str
    path: str
    port: int
    tls: str
    def __init__(self, host: _Optional[str] = ..., path: _Optional[str] = ..., port: _Optional[int] = ..., tls: _Optional[str] = ...) -> None: ...

class PublishedView(_message.Message):
    __slots__ = ("target", "published", "protocol", "mode", "host_ip")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    PUBLISHED_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    HOST_IP_FIELD_NUMBER: _ClassVar[int]
    target: int
    published: int
    protocol: str
    mode: str
    host_ip: str
    def __init__(self, target: _Optional[int] = ..., published: _Optional[int] = ..., protocol: _Optional[str] = ..., mode: _Optional[str] = ..., host_ip: _Optional[str] = ...) -> None: ...

class ServiceView(_message.Message):
    __slots__ = ("environment", "app", "name", "mode", "desired", "running", "ready", "release", "updated", "image", "ports", "message", "address", "names", "rules", "traffic", "endpoints", "troubles", "completed", "keeps", "failed", "displaced", "ran_before")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    DESIRED_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    UPDATED_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    TRAFFIC_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    TROUBLES_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_FIELD_NUMBER: _ClassVar[int]
    KEEPS_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    DISPLACED_FIELD_NUMBER: _ClassVar[int]
    RAN_BEFORE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    name: str
    mode: str
    desired: int
    running: int
    ready: int
    release: int
    updated: int
    image: str
    ports: _containers.RepeatedCompositeFieldContainer[PublishedView]
    message: str
    address: str
    names: _containers.RepeatedScalarFieldContainer[str]
    rules: _containers.RepeatedCompositeFieldContainer[RuleView]
    traffic: TrafficView
    endpoints: _containers.RepeatedCompositeFieldContainer[EndpointView]
    troubles: _containers.RepeatedScalarFieldContainer[str]
    completed: int
    keeps: _containers.RepeatedScalarFieldContainer[str]
    failed: int
    displaced: _containers.RepeatedScalarFieldContainer[str]
    ran_before: bool
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., name: _Optional[str] = ..., mode: _Optional[str] = ..., desired: _Optional[int] = ..., running: _Optional[int] = ..., ready: _Optional[int] = ..., release: _Optional[int] = ..., updated: _Optional[int] = ..., image: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[PublishedView, _Mapping]]] = ..., message: _Optional[str] = ..., address: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., rules: _Optional[_Iterable[_Union[RuleView, _Mapping]]] = ..., traffic: _Optional[_Union[TrafficView, _Mapping]] = ..., endpoints: _Optional[_Iterable[_Union[EndpointView, _Mapping]]] = ..., troubles: _Optional[_Iterable[str]] = ..., completed: _Optional[int] = ..., keeps: _Optional[_Iterable[str]] = ..., failed: _Optional[int] = ..., displaced: _Optional[_Iterable[str]] = ..., ran_before: _Optional[bool] = ...) -> None: ...

class ReplicaView(_message.Message):
    __slots__ = ("environment", "app", "service", "replica", "name", "state", "ready", "node", "task", "container_id", "started_at", "restarts", "release", "message", "ports", "image", "exit_code", "cause")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    RESTARTS_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    service: str
    replica: int
    name: str
    state: str
    ready: bool
    node: str
    task: str
    container_id: str
    started_at: int
    restarts: int
    release: int
    message: str
    ports: _containers.RepeatedCompositeFieldContainer[BoundPort]
    image: str
    exit_code: int
    cause: str
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., service: _Optional[str] = ..., replica: _Optional[int] = ..., name: _Optional[str] = ..., state: _Optional[str] = ..., ready: _Optional[bool] = ..., node: _Optional[str] = ..., task: _Optional[str] = ..., container_id: _Optional[str] = ..., started_at: _Optional[int] = ..., restarts: _Optional[int] = ..., release: _Optional[int] = ..., message: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[BoundPort, _Mapping]]] = ..., image: _Optional[str] = ..., exit_code: _Optional[int] = ..., cause: _Optional[str] = ...) -> None: ...

class TaskView(_message.Message):
    __slots__ = ("task", "state", "desired", "ready", "node", "release", "image", "container_id", "created_at", "started_at", "finished_at", "exit_code", "oom_killed", "reason", "placed", "stop_reason", "message", "ports")
    TASK_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DESIRED_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_ID_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    OOM_KILLED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    PLACED_FIELD_NUMBER: _ClassVar[int]
    STOP_REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    task: str
    state: str
    desired: str
    ready: bool
    node: str
    release: int
    image: str
    container_id: str
    created_at: int
    started_at: int
    finished_at: int
    exit_code: int
    oom_killed: bool
    reason: str
    placed: str
    stop_reason: str
    message: str
    ports: _containers.RepeatedCompositeFieldContainer[BoundPort]
    def __init__(self, task: _Optional[str] = ..., state: _Optional[str] = ..., desired: _Optional[str] = ..., ready: _Optional[bool] = ..., node: _Optional[str] = ..., release: _Optional[int] = ..., image: _Optional[str] = ..., container_id: _Optional[str] = ..., created_at: _Optional[int] = ..., started_at: _Optional[int] = ..., finished_at: _Optional[int] = ..., exit_code: _Optional[int] = ..., oom_killed: _Optional[bool] = ..., reason: _Optional[str] = ..., placed: _Optional[str] = ..., stop_reason: _Optional[str] = ..., message: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[BoundPort, _Mapping]]] = ...) -> None: ...

class ReleaseView(_message.Message):
    __slots__ = ("environment", "app", "number", "author", "time", "reason", "status", "message", "current", "changes", "restores", "automatic", "paused_by", "failed_replica", "scaled", "parts", "spared", "upgraded", "before_secrets", "only_restarts")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    RESTORES_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    PAUSED_BY_FIELD_NUMBER: _ClassVar[int]
    FAILED_REPLICA_FIELD_NUMBER: _ClassVar[int]
    SCALED_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    SPARED_FIELD_NUMBER: _ClassVar[int]
    UPGRADED_FIELD_NUMBER: _ClassVar[int]
    BEFORE_SECRETS_FIELD_NUMBER: _ClassVar[int]
    ONLY_RESTARTS_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    number: int
    author: str
    time: int
    reason: str
    status: str
    message: str
    current: bool
    changes: _containers.RepeatedScalarFieldContainer[str]
    restores: int
    automatic: bool
    paused_by: str
    failed_replica: str
    scaled: bool
    parts: _containers.RepeatedScalarFieldContainer[str]
    spared: _containers.RepeatedScalarFieldContainer[str]
    upgraded: _containers.RepeatedScalarFieldContainer[str]
    before_secrets: int
    only_restarts: bool
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., number: _Optional[int] = ..., author: _Optional[str] = ..., time: _Optional[int] = ..., reason: _Optional[str] = ..., status: _Optional[str] = ..., message: _Optional[str] = ..., current: _Optional[bool] = ..., changes: _Optional[_Iterable[str]] = ..., restores: _Optional[int] = ..., automatic: _Optional[bool] = ..., paused_by: _Optional[str] = ..., failed_replica: _Optional[str] = ..., scaled: _Optional[bool] = ..., parts: _Optional[_Iterable[str]] = ..., spared: _Optional[_Iterable[str]] = ..., upgraded: _Optional[_Iterable[str]] = ..., before_secrets: _Optional[int] = ..., only_restarts: _Optional[bool] = ...) -> None: ...

class RolloutView(_message.Message):
    __slots__ = ("environment", "app", "service", "release", "status", "phase", "desired", "updated", "old", "step", "steps", "weight", "since", "message", "judged", "health", "failure", "watched", "cause", "unjudged_steps")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    DESIRED_FIELD_NUMBER: _ClassVar[int]
    UPDATED_FIELD_NUMBER: _ClassVar[int]
    OLD_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    JUDGED_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    WATCHED_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    UNJUDGED_STEPS_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    service: str
    release: int
    status: str
    phase: str
    desired: int
    updated: int
    old: int
    step: int
    steps: _containers.RepeatedScalarFieldContainer[int]
    weight: int
    since: int
    message: str
    judged: str
    health: str
    failure: str
    watched: bool
    cause: str
    unjudged_steps: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., service: _Optional[str] = ..., release: _Optional[int] = ..., status: _Optional[str] = ..., phase: _Optional[str] = ..., desired: _Optional[int] = ..., updated: _Optional[int] = ..., old: _Optional[int] = ..., step: _Optional[int] = ..., steps: _Optional[_Iterable[int]] = ..., weight: _Optional[int] = ..., since: _Optional[int] = ..., message: _Optional[str] = ..., judged: _Optional[str] = ..., health: _Optional[str] = ..., failure: _Optional[str] = ..., watched: _Optional[bool] = ..., cause: _Optional[str] = ..., unjudged_steps: _Optional[_Iterable[int]] = ...) -> None: ...

class PlannedReplica(_message.Message):
    __slots__ = ("name", "service", "verb", "node", "from_node", "why")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    VERB_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    FROM_NODE_FIELD_NUMBER: _ClassVar[int]
    WHY_FIELD_NUMBER: _ClassVar[int]
    name: str
    service: str
    verb: str
    node: str
    from_node: str
    why: str
    def __init__(self, name: _Optional[str] = ..., service: _Optional[str] = ..., verb: _Optional[str] = ..., node: _Optional[str] = ..., from_node: _Optional[str] = ..., why: _Optional[str] = ...) -> None: ...

class PlanView(_message.Message):
    __slots__ = ("environment", "app", "release", "changed", "changes", "replicas", "kept", "surge_tasks", "surge", "lacking", "down", "others", "notes", "next_release", "risks")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    SURGE_TASKS_FIELD_NUMBER: _ClassVar[int]
    SURGE_FIELD_NUMBER: _ClassVar[int]
    LACKING_FIELD_NUMBER: _ClassVar[int]
    DOWN_FIELD_NUMBER: _ClassVar[int]
    OTHERS_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    NEXT_RELEASE_FIELD_NUMBER: _ClassVar[int]
    RISKS_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    release: int
    changed: bool
    changes: _containers.RepeatedScalarFieldContainer[str]
    replicas: _containers.RepeatedCompositeFieldContainer[PlannedReplica]
    kept: int
    surge_tasks: int
    surge: Amounts
    lacking: _containers.RepeatedScalarFieldContainer[str]
    down: _containers.RepeatedScalarFieldContainer[str]
    others: _containers.RepeatedScalarFieldContainer[str]
    notes: _containers.RepeatedScalarFieldContainer[str]
    next_release: int
    risks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., release: _Optional[int] = ..., changed: _Optional[bool] = ..., changes: _Optional[_Iterable[str]] = ..., replicas: _Optional[_Iterable[_Union[PlannedReplica, _Mapping]]] = ..., kept: _Optional[int] = ..., surge_tasks: _Optional[int] = ..., surge: _Optional[_Union[Amounts, _Mapping]] = ..., lacking: _Optional[_Iterable[str]] = ..., down: _Optional[_Iterable[str]] = ..., others: _Optional[_Iterable[str]] = ..., notes: _Optional[_Iterable[str]] = ..., next_release: _Optional[int] = ..., risks: _Optional[_Iterable[str]] = ...) -> None: ...

class FileView(_message.Message):
    __slots__ = ("environment", "app", "name", "digest", "size_bytes", "external", "users", "changed_at", "author")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    CHANGED_AT_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    name: str
    digest: str
    size_bytes: int
    external: bool
    users: _containers.RepeatedScalarFieldContainer[str]
    changed_at: int
    author: str
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., name: _Optional[str] = ..., digest: _Optional[str] = ..., size_bytes: _Optional[int] = ..., external: _Optional[bool] = ..., users: _Optional[_Iterable[str]] = ..., changed_at: _Optional[int] = ..., author: _Optional[str] = ...) -> None: ...

class EnvironmentView(_message.Message):
    __slots__ = ("name", "apps", "services", "allowed", "created_at")
    NAME_FIELD_NUMBER: _ClassVar[int]
    APPS_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    name: str
    apps: int
    services: int
    allowed: _containers.RepeatedScalarFieldContainer[str]
    created_at: int
    def __init__(self, name: _Optional[str] = ..., apps: _Optional[int] = ..., services: _Optional[int] = ..., allowed: _Optional[_Iterable[str]] = ..., created_at: _Optional[int] = ...) -> None: ...

class CertificateView(_message.Message):
    __slots__ = ("environment", "host", "source", "state", "expires_at", "next_at", "users", "message")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    NEXT_AT_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    environment: str
    host: str
    source: str
    state: str
    expires_at: int
    next_at: int
    users: _containers.RepeatedScalarFieldContainer[str]
    message: str
    def __init__(self, environment: _Optional[str] = ..., host: _Optional[str] = ..., source: _Optional[str] = ..., state: _Optional[str] = ..., expires_at: _Optional[int] = ..., next_at: _Optional[int] = ..., users: _Optional[_Iterable[str]] = ..., message: _Optional[str] = ...) -> None: ...

class EventView(_message.Message):
    __slots__ = ("sequence", "time", "kind", "message", "environment", "app", "service", "replica", "node", "author")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    time: int
    kind: str
    message: str
    environment: str
    app: str
    service: str
    replica: int
    node: str
    author: str
    def __init__(self, sequence: _Optional[int] = ..., time: _Optional[int] = ..., kind: _Optional[str] = ..., message: _Optional[str] = ..., environment: _Optional[str] = ..., app: _Optional[str] = ..., service: _Optional[str] = ..., replica: _Optional[int] = ..., node: _Optional[str] = ..., author: _Optional[str] = ...) -> None: ...

class ServerView(_message.Message):
    __slots__ = ("name", "address", "role", "healthy", "behind", "version", "too_old", "has_lost_folder", "peer_address")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    HEALTHY_FIELD_NUMBER: _ClassVar[int]
    BEHIND_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    TOO_OLD_FIELD_NUMBER: _ClassVar[int]
    HAS_LOST_FOLDER_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    name: str
    address: str
    role: str
    healthy: bool
    behind: int
    version: str
    too_old: bool
    has_lost_folder: bool
    peer_address: str
    def __init__(self, name: _Optional[str] = ..., address: _Optional[str] = ..., role: _Optional[str] = ..., healthy: _Optional[bool] = ..., behind: _Optional[int] = ..., version: _Optional[str] = ..., too_old: _Optional[bool] = ..., has_lost_folder: _Optional[bool] = ..., peer_address: _Optional[str] = ...) -> None: ...

class StatusView(_message.Message):
    __slots__ = ("leader", "servers", "nodes", "services", "problems", "brake_since", "reserved", "resources", "index", "age_ms", "rollouts")
    class NodesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class ServicesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    LEADER_FIELD_NUMBER: _ClassVar[int]
    SERVERS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    BRAKE_SINCE_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    ROLLOUTS_FIELD_NUMBER: _ClassVar[int]
    leader: str
    servers: _containers.RepeatedCompositeFieldContainer[ServerView]
    nodes: _containers.ScalarMap[str, int]
    services: _containers.ScalarMap[str, int]
    problems: _containers.RepeatedScalarFieldContainer[str]
    brake_since: int
    reserved: Amounts
    resources: Amounts
    index: int
    age_ms: int
    rollouts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, leader: _Optional[str] = ..., servers: _Optional[_Iterable[_Union[ServerView, _Mapping]]] = ..., nodes: _Optional[_Mapping[str, int]] = ..., services: _Optional[_Mapping[str, int]] = ..., problems: _Optional[_Iterable[str]] = ..., brake_since: _Optional[int] = ..., reserved: _Optional[_Union[Amounts, _Mapping]] = ..., resources: _Optional[_Union[Amounts, _Mapping]] = ..., index: _Optional[int] = ..., age_ms: _Optional[int] = ..., rollouts: _Optional[_Iterable[str]] = ...) -> None: ...

class LogLine(_message.Message):
    __slots__ = ("replica", "task", "node", "time", "stream", "text", "environment")
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    replica: str
    task: str
    node: str
    time: int
    stream: str
    text: str
    environment: str
    def __init__(self, replica: _Optional[str] = ..., task: _Optional[str] = ..., node: _Optional[str] = ..., time: _Optional[int] = ..., stream: _Optional[str] = ..., text: _Optional[str] = ..., environment: _Optional[str] = ...) -> None: ...

class ImagePart(_message.Message):
    __slots__ = ("head", "chunk", "end", "error", "about")
    HEAD_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ABOUT_FIELD_NUMBER: _ClassVar[int]
    head: ImageHead
    chunk: ImageChunk
    end: ImageEnd
    error: str
    about: ImageAbout
    def __init__(self, head: _Optional[_Union[ImageHead, _Mapping]] = ..., chunk: _Optional[_Union[ImageChunk, _Mapping]] = ..., end: _Optional[_Union[ImageEnd, _Mapping]] = ..., error: _Optional[str] = ..., about: _Optional[_Union[ImageAbout, _Mapping]] = ...) -> None: ...

class ImageAbout(_message.Message):
    __slots__ = ("layers",)
    LAYERS_FIELD_NUMBER: _ClassVar[int]
    layers: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, layers: _Optional[_Iterable[str]] = ...) -> None: ...

class ImageHead(_message.Message):
    __slots__ = ("offset", "size_bytes")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    offset: int
    size_bytes: int
    def __init__(self, offset: _Optional[int] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class ImageChunk(_message.Message):
    __slots__ = ("data", "sha256")
    DATA_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    sha256: bytes
    def __init__(self, data: _Optional[bytes] = ..., sha256: _Optional[bytes] = ...) -> None: ...

class ImageEnd(_message.Message):
    __slots__ = ("size_bytes",)
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    size_bytes: int
    def __init__(self, size_bytes: _Optional[int] = ...) -> None: ...

class ImageWord(_message.Message):
    __slots__ = ("wish", "received_bytes", "loaded", "error")
    WISH_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOADED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    wish: ImageWish
    received_bytes: int
    loaded: bool
    error: str
    def __init__(self, wish: _Optional[_Union[ImageWish, _Mapping]] = ..., received_bytes: _Optional[int] = ..., loaded: _Optional[bool] = ..., error: _Optional[str] = ...) -> None: ...

class ImageWish(_message.Message):
    __slots__ = ("offset", "sha256", "held_layers")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    HELD_LAYERS_FIELD_NUMBER: _ClassVar[int]
    offset: int
    sha256: bytes
    held_layers: int
    def __init__(self, offset: _Optional[int] = ..., sha256: _Optional[bytes] = ..., held_layers: _Optional[int] = ...) -> None: ...

class NodeUseView(_message.Message):
    __slots__ = ("name", "used", "reserved", "resources", "metrics")
    NAME_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    METRICS_FIELD_NUMBER: _ClassVar[int]
    name: str
    used: Amounts
    reserved: Amounts
    resources: Amounts
    metrics: NodeMetrics
    def __init__(self, name: _Optional[str] = ..., used: _Optional[_Union[Amounts, _Mapping]] = ..., reserved: _Optional[_Union[Amounts, _Mapping]] = ..., resources: _Optional[_Union[Amounts, _Mapping]] = ..., metrics: _Optional[_Union[NodeMetrics, _Mapping]] = ...) -> None: ...

class ServiceUseView(_message.Message):
    __slots__ = ("environment", "app", "name", "replicas", "used", "reserved", "requests_per_second", "reserved_each", "suggested_each")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    RESERVED_EACH_FIELD_NUMBER: _ClassVar[int]
    SUGGESTED_EACH_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    name: str
    replicas: int
    used: Amounts
    reserved: Amounts
    requests_per_second: float
    reserved_each: Amounts
    suggested_each: Amounts
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., name: _Optional[str] = ..., replicas: _Optional[int] = ..., used: _Optional[_Union[Amounts, _Mapping]] = ..., reserved: _Optional[_Union[Amounts, _Mapping]] = ..., requests_per_second: _Optional[float] = ..., reserved_each: _Optional[_Union[Amounts, _Mapping]] = ..., suggested_each: _Optional[_Union[Amounts, _Mapping]] = ...) -> None: ...

class ReplicaUseView(_message.Message):
    __slots__ = ("environment", "app", "name", "node", "used", "reserved", "metrics")
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    METRICS_FIELD_NUMBER: _ClassVar[int]
    environment: str
    app: str
    name: str
    node: str
    used: Amounts
    reserved: Amounts
    metrics: TaskMetrics
    def __init__(self, environment: _Optional[str] = ..., app: _Optional[str] = ..., name: _Optional[str] = ..., node: _Optional[str] = ..., used: _Optional[_Union[Amounts, _Mapping]] = ..., reserved: _Optional[_Union[Amounts, _Mapping]] = ..., metrics: _Optional[_Union[TaskMetrics, _Mapping]] = ...) -> None: ...
