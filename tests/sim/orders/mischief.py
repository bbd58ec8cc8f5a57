"""The first half of a seed: right, wrong, repeated and abandoned orders, while machines fail and disks return."""

from tests.sim.cluster.scheduler import MS

TIMEOUTS_S = 0.3, 0.3, 0.6, 1, 1, 2, 8
"""After so long, the operator presses Ctrl-C."""


class Mischief:
    def __init__(self, site, random):
        self._site = site
        self._random = random
        self._last_order = None
        self._is_over = False

    def run(self):
        acts = {
            self._replace_from_new_machine: 6,
            self._replace_from_any_machine: 4,
            self._lose_volume: 6,
            self._add: 2,
            self._remove: 2,
            self._rejoin: 2,
            self._repeat: 2,
            self._fail: 5,
            self._cut_off: 1,
            self._come_back: 5,
        }
        for act in self._random.choices(list(acts), list(acts.values()), k=self._random.randint(4, 11)):
            act()
            self._site.run_ms(self._random.choice([0, 0, 100, 500, 2_000]))
        self._is_over = True
        self._site.network.heal()
        self._lose_some_that_are_off()

    def _lose_some_that_are_off(self):
        """Otherwise, starting the machines would end most seeds."""
        site = self._site
        for machine in site.nodes:
            is_off = not machine.is_alive and machine not in site.lost
            if is_off and self._random.random() < 0.6 and self._may_lose(machine):
                site.lose(machine)

    # -- orders

    def _replace_from_new_machine(self):
        self._order(f"replace {self._member().identifier}", self._site.new_machine())

    def _replace_from_any_machine(self):
        machine = self._machine()
        if self._random.random() < 0.3:
            self._site.type("stop", machine)
        self._order(f"replace {self._member().identifier}", machine)

    def _add(self):
        self._order("add -d", self._site.new_machine() if self._random.random() < 0.6 else self._machine())

    def _remove(self):
        member = self._member()
        self._order(f"remove {member.ip}:{member.meta_port} --identifier {member.identifier}")

    def _rejoin(self):
        machine = self._machine()
        if self._random.random() < 0.8:
            self._site.type("stop", machine)
        self._order("rejoin", machine)

    def _repeat(self):
        if self._last_order is not None and self._last_order[1] not in self._site.lost:
            self._order(*self._last_order)

    def _order(self, command, machine=None):
        self._last_order = command, machine
        self._plan_interference(machine)
        self._site.type(command, machine, self._random.choice(TIMEOUTS_S))

    # -- faults

    def _lose_volume(self):
        """A machine comes up with an empty disk, and the service or the operator starts a node on it."""
        site, member = self._site, self._member()
        machine = site.at(member.ip)
        if machine in site.lost or not self._may_lose(machine):
            return
        site.take_volume_out(machine)
        if site.is_service:
            self._plan_interference(machine)
            site.start(machine)
            site.run_ms(2_000)
        else:
            self._order(self._random.choice([f"replace {member.identifier}"] * 3 + ["add -d"]), machine)

    def _fail(self, machine=None):
        machine = machine or self._machine()
        if self._random.random() < 0.4 and self._may_lose(machine):
            self._site.lose(machine)
        else:
            self._site.switch_off(machine)

    def _cut_off(self):
        machine = self._machine()
        self._site.tell(f"{machine.host} is cut off from the other nodes")
        self._site.cut_off(machine)

    def _come_back(self, machine=None):
        site = self._site
        site.network.heal()
        away = [other for other in site.nodes if other in site.volumes or not (other.is_alive or other in site.lost)]
        if away:
            machine = machine or self._random.choice(away)
            if machine in site.volumes and self._may_lose(machine):
                site.put_volume_back(machine)
            site.start(machine)

    def _may_lose(self, machine):
        """Most seeds keep their majorities, because nothing is promised without them."""
        site = self._site
        return site.group_without_majority(without=machine) is None or self._random.random() < 0.1

    def _plan_interference(self, machine):
        """Let something happen at one of the next changes of the members, mostly to the machine of the order."""
        site, random = self._site, self._random
        if random.random() < 0.2:
            return
        victim = machine if machine is not None and random.random() < 0.7 else self._machine()
        act = self._come_back if victim in site.volumes and random.random() < 0.7 else self._fail
        self._after_changes(random.randint(1, 6), site.newest_state().roster, lambda: act(victim))

    def _after_changes(self, count, roster, act):
        current = self._site.newest_state().roster
        count -= current != roster
        if self._is_over:
            return
        if count:
            self._site.scheduler.after(MS, lambda: self._after_changes(count, current, act))
        else:
            act()

    # -- choices

    def _member(self):
        """Any member. One that does not run is more likely."""
        members = self._site.departures.state.nodes
        weights = [1 if self._site.at(node.ip).is_alive else 4 for node in members]
        return self._random.choices(members, weights)[0]

    def _machine(self):
        """Any machine that is not lost. A newer one is more likely."""
        machines = [machine for machine in self._site.nodes if machine not in self._site.lost]
        machines = machines or [self._site.new_machine()]
        return self._random.choices(machines, [machine.number for machine in machines])[0]
