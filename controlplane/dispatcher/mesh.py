"""Distributes what each node reports about the container network to the nodes that need it.

Only the leader keeps this data. Agents send all of it to the next leader; until then, the other
nodes keep what they know.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from heapq import nsmallest
from itertools import chain, filterfalse, islice
from typing import Final

from controlplane.dispatcher.mesh_differences import Differences
from controlplane.dispatcher.mesh_messages import Told, in_messages, in_parts
from controlplane.dispatcher.mesh_nodes import Descriptions, Known, encoded
from controlplane.dispatcher.mesh_reports import NETWORKS_MAX, checked_part
from controlplane.dispatcher.versions import after, put_last
from controlplane.state.kept_databases import may_be_kept
from controlplane.state.tables import Node, State
from orb.address_blocks import OFF, span_of, used_part
from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from orb.v1 import agent_pb2 as pb

CHANGES_MAX: Final = 100
"""Changes that a new session receives one by one; after more, the complete list is rebuilt."""
NODES_TOLD_OF_SUSPECTS_MAX: Final = 100
"""Larger clusters hear of a suspect node only if it stays so. The cost grows with the square of the
size, and an overloaded leader finds many nodes suspect."""

_Messages = Iterable[bytes]


class Mesh:
    """The reports of all nodes."""

    def __init__(self, state: State) -> None:
        self._state = state
        self.version = 0
        self._known: dict[NodeName, Known] = {}
        self._changed: dict[NodeName, int] = {}
        """The version of each node's last change, newest last; includes removed nodes."""
        self._for_all: dict[NodeName, int] = {}
        """The same for the changes that all nodes see: blocks, endpoint, key and state."""
        self._members: dict[str, dict[NodeName, int]] = {}
        """The same for each network, with the nodes that have or had it."""
        self._descriptions = Descriptions(self._known, self._members)
        self._machines: dict[str, dict[NodeName, None]] = {}
        """The nodes on each machine. One of their agents manages the firewall for all of them."""
        self._seen: dict[NodeName, Node] = {}
        self.unsettled: dict[NodeName, None] = {}
        """Nodes with subnets that others may not have applied yet."""
        self._news: dict[str, None] = {}
        """The networks that have changed since the last `concerned`."""
        self._renewed: set[str] = set()
        """Those that changed after a first report. Kept while gathering, for nodes that follow."""
        self._differences = Differences()
        self.is_gathering = False
        """Whether many reports are about to come, so that lists would soon be outdated."""
        self._early: dict[NodeName, pb.MeshPart] = {}
        """Reports of connected nodes that are not in the state yet; agents do not repeat them."""
        self._last, self._last_of = 0, ""
        """The last address of all blocks in a network, and that network."""
        self._made: _Messages = ()
        self._made_at, self._made_for = 0, ""
        """The version and the transport for which the messages were built."""

    def part_of(self, node: NodeName) -> pb.MeshPart | None:
        """The last report of the node."""
        known = self._known.get(node)
        return None if known is None else known.part

    def clear(self) -> None:
        """Drop all data when another server leads."""
        self._known, self._changed, self._members, self._seen = {}, {}, {}, {}
        self._machines, self.unsettled, self._early, self._news = {}, {}, {}, {}
        self._made, self._made_for, self._differences = (), "", Differences()
        self._for_all, self._descriptions = {}, Descriptions(self._known, self._members)

    def count_unreported(self) -> int:
        """The nodes that are expected to report, and have not."""
        known = self._known.values()
        return sum(one.part is None and one.status is not NodeStatus.DOWN for one in known)

    def catch_up(self) -> bool:
        """Read the nodes and their blocks from the state. Returns whether anything changed."""
        before, nodes = self.version, self._state.nodes
        seen, down = self._seen.get, NodeStatus.DOWN  # this runs ten times a second
        for name in [n for n, node in nodes.items() if seen(n) is not node or node.status is down]:
            self._look_at(name)
        is_any_gone = len(self._seen) > len(nodes)
        for name in [name for name in self._seen if name not in nodes] if is_any_gone else ():
            del self._seen[name]
            known = self._known.pop(name, None)
            if known is not None:
                self._touch(name)
                for network in known.networks:
                    self._members[network].pop(name, None)
                self._note_machine(name, known.part, None)
        return self.version != before

    def _look_at(self, name: NodeName) -> None:
        node = self._state.nodes.get(name)
        if node is not None and self._seen.get(name) is not node:
            self._seen[name] = node
            self._note(name, node.blocks, self._told_status(node))
            if name in self._early:
                self.heard(name, self._early.pop(name))
        known = self._known.get(name)
        if known is not None and known.status is NodeStatus.DOWN:
            kept = sum(may_be_kept(self._state, task) for task in self._state.tasks_at(name))
            if kept != known.kept:
                known.kept = kept
                self._touch(name)

    def _told_status(self, node: Node) -> NodeStatus:
        is_large, known = len(self._state.nodes) > NODES_TOLD_OF_SUSPECTS_MAX, self._known
        was_ready = node.name in known and known[node.name].status is NodeStatus.READY
        is_early = is_large and was_ready and node.status is NodeStatus.SUSPECT
        return NodeStatus.READY if is_early else node.status

    def tell_status(self, node: Node) -> None:
        """Tell the others of a node that stays suspect."""
        self._note(node.name, node.blocks, node.status)

    def _note(self, name: NodeName, blocks: tuple[str, ...], status: NodeStatus) -> None:
        known = self._known.get(name)
        if known is None and not blocks:
            return
        if known is None:
            known = self._known[name] = Known(blocks, status)
        elif (known.blocks, known.status) == (blocks, status):
            return
        known.blocks, known.status = blocks, status
        self._touch(name)
        if self._last_of:
            self._last = max(self._last, _last_address(blocks, self._last_of))

    def ranges(self) -> list[str]:
        """The part of the network that nodes reserve."""
        network = self._state.container_network
        if network in {"", OFF}:
            return []
        if network != self._last_of:
            blocks = (block for known in self._known.values() for block in known.blocks)
            self._last, self._last_of = _last_address(blocks, network), network
        return [used_part(network, self._last)]

    def _touch(self, name: NodeName, networks: Sequence[str] = ()) -> None:
        """Count a change of these networks of a node; without any, it concerns all nodes."""
        self._descriptions.forget(name)
        self.version += 1
        of_networks = [self._members.setdefault(one, {}) for one in networks]
        for versions in (self._changed, *(of_networks or [self._for_all])):
            put_last(versions, name, self.version)

    def heard(self, node: NodeName, part: pb.MeshPart) -> bool:
        """Process a node's report. Returns whether other nodes must be told; its own progress is
        only shown to people."""
        self._look_at(node)
        known, stored = self._known.get(node), self._state.nodes.get(node)
        if stored is None:
            self._keep_early(node, part)
            return False
        if known is None:  # it has no blocks yet, and says all the same why it cannot take part
            known = self._known[node] = Known((), self._told_status(stored))
        if part.same:
            if known.part is not None:
                known.part.version = part.version
            return False
        part = checked_part(part, known.blocks)
        old, before = known.part, self.version
        known.part, known.network_names = part, frozenset(one.name for one in part.networks)
        if part.number != known.settled:
            self.unsettled[node] = None
        if old is None or _outside(old) != _outside(part):
            self._touch(node)
        self._note_machine(node, old, part)
        self._note_networks(node, known, old, part)
        return self.version != before

    def withdraw(self, node: NodeName, why: str) -> None:
        """Replace the report of a node whose agent sends none. If it has blocks, another agent ran
        there, whose report the other nodes would keep for ever."""
        stored = self._state.nodes.get(node)
        if stored is not None and stored.blocks:
            self.heard(node, pb.MeshPart(trouble=why))

    def _keep_early(self, node: NodeName, part: pb.MeshPart) -> None:
        if not part.same:
            self._early[node] = part
        elif node in self._early:
            self._early[node].version = part.version

    def left(self, node: NodeName) -> None:
        """The agent of the node has disconnected."""
        self._early.pop(node, None)

    def _note_machine(
        self, node: NodeName, old: pb.MeshPart | None, part: pb.MeshPart | None
    ) -> None:
        if old is not None:
            there = self._machines[old.machine]
            del there[node]
            if not there:
                del self._machines[old.machine]
        if part is not None:
            self._machines.setdefault(part.machine, {})[node] = None

    def _on_machine_of(self, node: NodeName) -> Iterable[NodeName]:
        """All nodes on the machine of *node*."""
        part = self.part_of(node)
        return self._machines[part.machine] if part is not None and part.machine else (node,)

    def _note_networks(
        self, node: NodeName, known: Known, old: pb.MeshPart | None, part: pb.MeshPart
    ) -> None:
        was = {} if old is None else {one.name: one for one in old.networks}
        now = {one.name: one for one in part.networks}
        changed = [name for name in {**was, **now} if was.get(name) != now.get(name)]
        if changed:
            self._touch(node, changed)
            known.networks.update(dict.fromkeys(changed))
            self._news.update(dict.fromkeys(changed))
            self._renewed.update(() if old is None else changed)
        if len(known.networks) > 2 * NETWORKS_MAX:
            self._forget_gone(node, known, now)

    def _forget_gone(self, node: NodeName, known: Known, there: Collection[str]) -> None:
        """Drop removed networks of a node. Others receive the complete remaining list."""
        for name in [name for name in known.networks if name not in there]:
            del known.networks[name], self._members[name][node]
            if not self._members[name]:
                del self._members[name]
        self._touch(node)

    def concerned(self, most: int) -> dict[NodeName, bool]:
        """The nodes of the networks with news since the last call, except for networks with more
        than *most* nodes. False: a node's news are all from first reports, so it may know them."""
        news, self._news = self._news, {}
        found: dict[NodeName, bool] = {}
        for network in news:
            if len(nodes := self._applying(network, most + 1)) <= most:
                is_new = network in self._renewed
                found.update((node, is_new or found.get(node, False)) for node in nodes)
        if not self.is_gathering:
            self._renewed.clear()
        return found

    def _applying(self, network: str, enough: int | None = None) -> Collection[NodeName]:
        """The nodes on the machines that have a network now. It may stop once it has *enough*."""
        known, members = self._known, self._members.get(network, ())
        have = islice((one for one in members if network in known[one].network_names), enough)
        return dict.fromkeys(chain.from_iterable(map(self._on_machine_of, have)))

    def settle(self) -> list[NodeName]:
        """Find the nodes whose subnets all others have applied since the last call."""
        slowest: dict[str, list[tuple[int, NodeName]]] = {}
        found = [node for node in self.unsettled if self._is_settled(node, slowest)]
        for node in found:
            del self.unsettled[node]
        return found

    def _is_settled(self, node: NodeName, slowest: dict[str, list[tuple[int, NodeName]]]) -> bool:
        """*slowest* caches, for each network, the two nodes that are furthest behind."""
        known = self._known.get(node)
        if known is None or known.part is None:
            return True
        for network in known.network_names:
            if network not in slowest:
                slowest[network] = nsmallest(2, self._progress(network))
            needed = max(self._for_all[node], self._members[network][node])
            if any(version < needed for version, name in slowest[network] if name != node):
                return False
        known.settled = known.part.number
        return True

    def _progress(self, network: str) -> Iterator[tuple[int, NodeName]]:
        """The versions that the ready nodes on machines with a network have applied. One whose
        engine does not answer applies nothing, so nobody waits for it."""
        for name in self._applying(network):
            node, part = self._state.nodes.get(name), self.part_of(name)
            can_apply = node and node.status is NodeStatus.READY and not node.facts.trouble
            if part and part.endpoint and can_apply:
                yield part.version, name

    def _networks_of(self, node: NodeName) -> frozenset[str]:
        known = self._known.get(node)
        return known.network_names if known else frozenset()

    def _settled(self, node: NodeName) -> int:
        return self._known[node].settled if node in self._known else 0

    def owes(self, node: NodeName, told: Told) -> bool:
        """Whether the node must still be told that others have applied its subnets."""
        return node in self._known and self._settled(node) != told.settled

    def lacks(self, told: Told, way: str) -> bool:
        """Whether there may be something to send."""
        return told.version != self.version or told.way != way

    def backlog(self, node: NodeName, told: Told) -> int:
        """About how many nodes the next messages for *node* will have."""
        if told.checksums:
            return sum(1 for _ in self._differences.nodes_in(self._differing(node, told)))
        return min(self.version - told.version, len(self._state.nodes))

    def messages(self, node: NodeName, told: Told, way: str) -> Iterator[bytes]:
        """The serialized messages for the agent of *node*; they count as sent. They describe this
        moment, however late they are sent."""
        may_wait = self.is_gathering and told.checksums and way and not told.way
        if self.part_of(node) is None or may_wait:
            return self._greeting(told, way)
        if way != told.way:
            told.version = -1
        mine = self._networks_on_machine(node)
        made = (self._resumed if told.checksums else self._changes)(node, told, way, mine)
        told.version, told.way, told.networks, told.checksums = self.version, way, mine, b""
        told.settled = self._settled(node)
        return iter(made)

    def _changes(self, node: NodeName, told: Told, way: str, mine: frozenset[str]) -> _Messages:
        since, had, is_full = told.version, told.networks, told.version < 0
        whole: _Messages = ()
        if is_full:  # all nodes share one complete list; the differences to it follow
            whole, since, had = self._whole(way), self._made_at, frozenset()
        names = self._names(since, mine, had)
        gone = list(filterfalse(self._known.__contains__, names))
        for name in (node, *gone):
            names.pop(name, None)
        if not (names or gone or is_full or self.owes(node, told)):
            return ()
        found = self._descriptions.of(names, mine)
        end = pb.Mesh(remove=gone, settled=self._settled(node))
        return chain(whole, in_messages(self._head(way, is_full=is_full), found, end))

    def _resumed(self, node: NodeName, told: Told, way: str, mine: frozenset[str]) -> _Messages:
        """The first list for an agent that knows most nodes already."""
        groups = self._differing(node, told)
        names = dict.fromkeys(self._differences.nodes_in(groups))
        own = [encoded(node, self._known[node], frozenset())] if node in names else []
        names.pop(node, None)
        found = own + self._descriptions.of(names, mine)
        end = pb.Mesh(only=pb.Groups(numbers=groups), settled=self._settled(node))
        return in_messages(self._head(way, is_full=True), found, end)

    def _differing(self, node: NodeName, told: Told) -> list[int]:
        differences = self._differences
        if not differences.version:
            self.catch_up()  # receivers drop nodes that the list lacks
        for name in after(self._changed, differences.version):
            differences.count(name, self._known.get(name))
        differences.version = self.version
        return differences.differing(node, self._networks_on_machine(node), told.checksums)

    def _networks_on_machine(self, node: NodeName) -> frozenset[str]:
        return frozenset().union(*map(self._networks_of, self._on_machine_of(node)))

    def _greeting(self, told: Told, way: str) -> Iterator[bytes]:
        """Ask a node for its report. Before, it is unknown which networks it shares with others: a
        list without them would interrupt connections after each change of the leader."""
        if way in {"", told.way}:  # a node that has the network on reports without being asked
            return
        told.version, told.way = -1, way
        self._whole(way)  # it reads the blocks of all nodes, which the ranges must include
        mesh = pb.Mesh(way=way, ranges=self.ranges(), settled=0)
        yield pb.ServerMessage(mesh=mesh).SerializeToString()

    def _whole(self, way: str) -> _Messages:
        """All nodes without their networks, at most CHANGES_MAX versions old."""
        if not self._made or way != self._made_for or self.version - self._made_at > CHANGES_MAX:
            self.catch_up()  # receivers drop nodes that the list lacks
            found = self._descriptions.of(dict.fromkeys(self._known), frozenset())
            self._made = tuple(in_parts(self._head(way, is_full=True), found))
            self._made_at, self._made_for = self.version, way
        return self._made

    def _names(self, since: int, mine: frozenset[str], had: frozenset[str]) -> dict[NodeName, None]:
        """The nodes that another one must be told of: their visible part changed, or they share
        another network with it."""
        shared = (after(self._members[one], since if one in had else -1) for one in sorted(mine))
        return dict.fromkeys(chain(after(self._for_all, since), *shared))

    def _head(self, way: str, *, is_full: bool) -> pb.Mesh:
        return pb.Mesh(version=self.version, full=is_full, way=way, ranges=self.ranges())


def _last_address(blocks: Iterable[str], network: str) -> int:
    """That of the blocks in *network*: nodes keep those of a former one."""
    whole = span_of(network)
    return max((one.last for one in map(span_of, blocks) if one.overlaps(whole)), default=0)


def _outside(part: pb.MeshPart) -> tuple[object, ...]:
    return part.endpoint, part.port, part.key, part.machine
