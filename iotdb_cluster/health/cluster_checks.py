"""Health checks for the cluster as a whole: bootstrap, quorum, upgrades and balance."""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, about_cluster
from iotdb_cluster.health.steps import UPGRADE, Advice
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import Node, address_text
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.messages.wording import counted

WAY_OUT = (
    "Start the other nodes. If they are lost for good, stop this one, save its data with "
    "'iotdb-cluster backup DEST --from-dir DATA_DIR', and restore that into a new cluster"
)


def not_bootstrapped(survey: HealthSurvey) -> Iterator[Finding]:
    if survey.awaits_bootstrap:
        own = address_text(survey.newest.node.meta_address)
        waits = "".join(f" {own} waits for {seed} ({why})." for seed, why in survey.newest.waits_for.items())
        if obstacle := survey.newest.obstacle:
            yield about_cluster(f"{own} is in no cluster: {obstacle}.{waits}")
        else:
            yield about_cluster(f"The cluster is not bootstrapped yet; all seed nodes have to run for that.{waits}")


def no_quorum(survey: HealthSurvey) -> Iterator[Finding]:
    if survey.awaits_bootstrap or not survey.lacks_quorum:
        return
    meta = survey.groups[None]
    voters = survey.voters_without_majority(meta) or meta.voters
    responding = len(survey.reports.keys() & voters)
    if survey.format_conflicts:
        remedy = Advice((), UPGRADE).text
    elif not survey.is_upgrading and (separated := _without_common_secret(survey)):
        remedy = f"To end this, {_advice_on_secret(separated)}"
    elif any(report.name_troubles for report in survey.reports.values()):
        remedy = "Start the nodes that are off. If all run, they may not find each other: see 'name_lookup_failing'"
    elif responding >= majority_of(len(voters)):
        remedy = "They agree on nothing: check the network between them, their disks and their logs"
    else:
        remedy = WAY_OUT
    yield about_cluster(
        f"The cluster has no quorum, so nothing can be written: {responding} of {counted(len(voters), 'voter')} "
        f"respond. {remedy}."
    )


def upgrade_incomplete(survey: HealthSurvey) -> Iterator[Finding]:
    if not survey.is_upgrading:
        return
    formats = {node: report.newest_format for node, report in survey.reports.items()}
    newest = max(formats.values(), default=None)
    behind = [member.identifier for member in survey.members if formats.get(member.identifier) != newest]
    remedy = f"upgrade or start {survey.addresses_of(behind)}" if behind else "it ends when all nodes have caught up"
    if separated := _without_common_secret(survey):
        advice = _advice_on_secret(separated)
        remedy = f"{remedy}. Also {advice}" if behind else advice
    yield about_cluster(f"The cluster has format {survey.format}, and the upgrade is not complete; {remedy}.")


def _without_common_secret(survey: HealthSurvey) -> set[Node]:
    """Return the members that do not know the secret of some other member, unless they seem to be off."""
    named = {node for report in survey.reports.values() for node in report.members_without_secret}
    return named - {member for member in survey.silent if not survey.refusals.get(member.meta_address)}


def _advice_on_secret(separated: set[Node]) -> str:
    addresses = ", ".join(sorted(address_text(node.meta_address) for node in separated))
    return (
        "stop all nodes, give them the same cluster_secret ('iotdb-cluster secret' prints one), and start them again. "
        f"Not all nodes share a secret with {addresses}, for example because they run under "
        "different Linux users"
    )


def unbalanced(survey: HealthSurvey) -> Iterator[Finding]:
    advice = [each.advice for each in survey.newest.databases.values() if each.advice]
    for text in advice:
        yield about_cluster(text)
    # A report for a user, or for no login at all, leaves out the databases that they may not see.
    for _ in range(survey.newest.unbalancing_databases - len(advice)):
        yield about_cluster("A database keeps the nodes unbalanced. 'iotdb-cluster status' says how to spread it.")
