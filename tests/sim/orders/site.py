"""The machines of a simulated operator: a cluster with three replicas, spare machines, and disks that can return."""

from dataclasses import replace

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.protocol.network.local_node import members_text
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.membership import Membership
from tests.sim.cluster.commands import SimulatedCommands, identity_on
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.orders.departures import DepartureCheck

MOST_MACHINES = 40
WRITE_PAUSE_MS = 700


class Site(MovingScene):
    """With `is_service`, a machine starts its node with `--auto`, unless a command starts it."""

    def __init__(self, nodes, seed, monkeypatch, *, is_service, tell):
        speeds = {"sync_us": (100,) * MOST_MACHINES, "drift_ppm": (0,) * MOST_MACHINES}
        super().__init__(nodes, seed, databases=3, **speeds)
        self._tell = tell
        self.is_service = is_service
        self.commands = SimulatedCommands(self, monkeypatch)
        self.lost = set()
        """The machines that never start again."""
        self.volumes = {}
        """By machine: the disk that was taken out of it, as it was last written."""
        self._writes = True

    def boot(self):
        super().boot().write_everywhere()
        cluster_id = self.newest_state().cluster_id.hex()
        for machine in self.nodes:
            machine.settings = replace(machine.settings, cluster_id=cluster_id)
            machine.may_be_removed = machine.may_be_refused = True  # `DepartureCheck` judges that.
        self.departures = DepartureCheck(self)
        self._write_in_background()
        return self

    def _write_in_background(self):
        client = self.connect_client("writer", self.clients[0].random)

        async def write():
            while self._writes:
                await client.insert_row()
                await client.sleep(WRITE_PAUSE_MS)

        self._busy_clients += 1
        client.run(write(), self._client_done)

    def check_points(self):
        """The cluster comes to rest, accepts writes, and every replica has every acknowledged point."""
        self._writes = False
        for machine in self.lost:
            machine.is_dark = False  # Otherwise each of the calls that are still queued for it waits for its timeout.
        self.run_while(lambda: self._busy_clients > 0, 60_000)
        self.settle()
        self.serve()
        self.judge()
        self.run_ms(0)  # This raises the violations that were found.

    def healthy_hosts(self):
        return [machine.host for machine in self.nodes if machine.is_alive] or list(self.hosts)

    def tell(self, what):
        self._tell(f"{self.scheduler.now_us / 1e6:7.2f} s  {what}")

    def type(self, command, machine=None, timeout_s=20):
        """Run a command, on a machine if it needs one, and return its exit status."""
        self.tell(f"$ {command}" + (f"  (on {machine.host})" if machine else ""))
        commands, words = self.commands, command.split()
        if words[0] == "remove":
            self.departures.note_removal(self._member_meant_by(words))
        commands.on_launch = lambda: self._note_launch(machine, words)
        status = commands.run(command, timeout_s, on=machine)
        for line in commands.output[-3:]:
            self.tell(f"    {line}")
        return status

    def _member_meant_by(self, removal):
        if "--identifier" in removal:
            return int(removal[-1])
        host = removal[1].partition(":")[0]
        return next((node.identifier for node in self.departures.state.nodes if node.ip == host), None)

    def _note_launch(self, machine, words):
        is_member = self.identifier_on(machine) in {node.identifier for node in self.newest_state().nodes}
        if words[0] == "replace" and not is_member:
            self.departures.note_replacement(machine.host, int(words[1]))

    # -- what happens to machines

    def new_machine(self):
        machine = self.growing.new_machine()
        machine.may_be_removed = machine.may_be_refused = True
        self._name_members_as_seeds(machine)
        return machine

    def _name_members_as_seeds(self, machine):
        if members := self.newest_state().nodes:
            machine.settings = replace(machine.settings, seed_nodes=members_text(members))

    def start(self, machine):
        """Start a machine's node as `iotdb-cluster start` or the service does."""
        if machine not in self.lost and not machine.is_alive:
            self.tell(f"{machine.host} starts")
            self._name_members_as_seeds(machine)
            machine.joins, machine.is_removed = False, False
            machine.options = StartOptions(is_auto=self.is_service)
            machine.start()

    def switch_off(self, machine):
        self.tell(f"{machine.host} loses its power")
        machine.crash(power_loss=True)

    def lose(self, machine):
        self.tell(f"{machine.host} is lost for good")
        machine.crash(power_loss=True)
        machine.is_removed = True
        self.lost.add(machine)
        self.volumes.pop(machine, None)

    def take_volume_out(self, machine):
        self.tell(f"{machine.host} loses its volume")
        self.volumes[machine] = machine.disk
        self.wipe(machine)

    def put_volume_back(self, machine):
        """The disk that was in the machine meanwhile is lost."""
        self.tell(f"{machine.host} gets its volume back")
        machine.crash(power_loss=False)
        self.put_disk(machine, self.volumes.pop(machine))

    # -- what only the simulator knows

    def identifier_on(self, machine):
        identity = identity_on(machine)
        return None if identity is None else identity.identifier

    def can_start(self, member):
        machine = self.at(member.ip)
        return machine not in self.lost and self.identifier_on(machine) == member.identifier

    def group_without_majority(self, without=None):
        """A group of which too few voters run or can be started, according to the replica with the newest log."""
        state = self.departures.state
        available = {
            node.identifier for node in state.nodes if self.can_start(node) and self.at(node.ip) is not without
        }
        memberships = {record.header.identifier: Membership(record.members) for record in state.roster.groups}
        memberships[META_GROUP] = state.roster.membership
        replicas = sorted((member for _, member in self.members()), key=lambda member: member.raft.last_id)
        for replica in replicas:
            if replica.raft.membership is not None and replica.group in memberships:
                memberships[replica.group] = replica.raft.membership
        for group, membership in memberships.items():
            has_ended = group in state.roster.leaving and not state.table.slots_of(group)
            if not has_ended and not membership.has_quorum(available):
                return group
        return None
