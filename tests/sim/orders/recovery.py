"""The second half of a seed: the faults have stopped, and the operator does only what the advice says."""

from iotdb_cluster.health.address_checks import refusal_by_peers
from iotdb_cluster.health.advice import advice_for
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.steps import RESCUE, Action, wait
from iotdb_cluster.storage.logstore.identity import IdentityStore
from tests.sim.cluster.commands import advised_commands
from tests.sim.cluster.world import Violated

MOST_STEPS = 12
LOOK_MS = 2_000
"""The time between two runs of `status`. The operator takes a step only if both have advised it."""
MOST_LOOKS = 30
"""So many times in a row, the advice may be to wait."""


class Recovery:
    def __init__(self, site, random):
        self._site = site
        self._random = random
        self._problems = ()
        self.taken = []
        """The actions so far."""

    def run(self):
        """Return True once the cluster is healthy, or False if it has lost a majority and the advice says so."""
        while (step := self._await_step()) is not None:
            if step.action is Action.RESCUE:
                return False
            if len(self.taken) == MOST_STEPS:
                self._fail(f"the cluster is not healthy after {MOST_STEPS} steps")
            self.taken.append(step.action)
            self._take(step)
        return True

    def _await_step(self):
        """Return one of the advised steps, or None if the cluster is healthy."""
        site = self._site
        earlier, was_healthy = [], False
        for _ in range(MOST_LOOKS):
            site.run_ms(LOOK_MS)
            survey = self._survey()
            steps = self._steps(survey)
            is_healthy = not steps and survey.newest.change is None
            if is_healthy and was_healthy:
                return None
            if is_healthy:
                self._switch_off_others(survey)
            lasting = [step for step in steps if step in earlier and step.action is not Action.WAIT]
            if helpful := [step for step in lasting if step.action is not Action.RESCUE]:
                return self._random.choice(helpful)
            if lasting and site.group_without_majority() is not None:
                return lasting[0]
            earlier, was_healthy = steps, is_healthy
        lacking = site.group_without_majority()
        fact = "every group has a majority" if lacking is None else f"group {lacking} has lost its majority"
        return self._fail(f"{fact}, but the advice leads nowhere")

    def _survey(self):
        """Where `status` finds no member, the operator starts the machines that are off."""
        site = self._site
        if site.newest_state().roster is None:
            for machine in list(site.volumes):
                site.put_volume_back(machine)
            for machine in site.nodes:
                site.start(machine)
            site.run_ms(LOOK_MS)
        survey = site.commands.survey()
        self._problems = find_problems(survey)
        return survey

    def _steps(self, survey):
        """The step for each member that is silent or changes, given what the operator knows about its machine."""
        if survey.newest.blind:
            return [RESCUE]  # All machines have been started, and `no_quorum` says what remains.
        steps = []
        for member in survey.members:
            if refusal_by_peers(survey, member):
                # For ten seconds, a node that has died during its call looks like one with a wrong address.
                steps.append(wait("the refusal expires"))
            elif member in survey.silent or survey.state_of(member.identifier) != "voter":
                advice = advice_for(survey, member)
                if not any(advice.text in problem.message for problem in self._problems):
                    self._fail(f"status does not print the advice for {member}: {advice.text}")
                is_possible = advice.step.action is not Action.START or any(map(self._has_disk, advice.step.nodes))
                steps.append(advice.step if is_possible else advice.if_lost)
        return steps

    def _has_disk(self, member):
        volume = self._site.volumes.get(self._site.at(member.ip))
        identity = None if volume is None else IdentityStore(volume).load()
        return self._site.can_start(member) or (identity is not None and identity.identifier == member.identifier)

    def _take(self, step):
        site = self._site
        site.tell(f"advice: {step.words}")
        machine = site.at(step.nodes[0].ip) if step.nodes else None
        match step.action:
            case Action.START:
                for member in filter(self._has_disk, step.nodes):
                    if not site.can_start(member):
                        site.put_volume_back(site.at(member.ip))
                    site.start(site.at(member.ip))
            case Action.ACCEPT_REPLACEMENT:
                machines = (site.at(node.ip) for node in site.newest_state().nodes if site.can_start(node))
                site.attempt("ACCEPT REPLACEMENT", next(each for each in machines if each.is_alive))
            case Action.REMOVE:
                self._run_commands(step, advised_commands(step.words)[:1], None)
            case Action.REPLACE:
                self._run_commands(step, advised_commands(step.words)[:1], site.new_machine())
            case Action.REPLACE_IN_PLACE:
                self._run_commands(step, ["stop", *advised_commands(step.words)], machine)
            case Action.REJOIN:
                self._run_commands(step, advised_commands(step.words), machine)

    def _run_commands(self, step, commands, machine):
        statuses = [self._site.type(command, machine, timeout_s=12) for command in commands]
        last_line = self._site.commands.output[-1]
        # A command may run out of time, or meet a change that has begun meanwhile. Then the advice must change.
        if statuses[-1] == 1 and ("nothing was changed" in last_line or step in self._steps(self._survey())):
            self._fail(f"'{commands[-1]}' is advised, but fails: {last_line}")

    def _switch_off_others(self, survey):
        hosts = {member.ip for member in survey.members}
        for machine in self._site.nodes:
            if machine.host not in hosts and machine not in self._site.lost:
                self._site.lose(machine)

    def _fail(self, what):
        raise Violated("\n  ".join([what, *(f"{problem.kind}: {problem.message}" for problem in self._problems)]))
