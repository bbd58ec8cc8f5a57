"""Finds the grants that a REVOKE removes, and the other grants through which the grantee keeps the access."""

from collections.abc import Iterable, Sequence
from itertools import takewhile

from iotdb_cluster.cluster.metagroup.accounts import Account, AccountChange, AccountRefused, Accounts, Change
from iotdb_cluster.cluster.metagroup.privileges import (
    ALL,
    BACKUP,
    CURRENT_PRIVILEGES,
    GRANT_OPTIONS,
    READ_SCHEMA,
    own_rights,
    place_of,
    rights_of,
)
from iotdb_cluster.sql.account_statements import Grantee, RevokePrivileges
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import is_prefix, nodes_of
from iotdb_cluster.types.patterns import is_wildcard

_GRANTS_SHOWN_MAX_COUNT = 20


class Revocation:
    """Works out the effect of one REVOKE of privileges on the accounts as they are before it.

    A REVOKE removes the grantee's own grants at and below its path, in whichever dialect they were written. It never
    narrows a grant: one that lies above the path, gives additional rights, or belongs to a role of the user stays
    whole. The warning or the refusal then names that grant. So after a REVOKE, the access is gone, or the caller knows
    why not.
    """

    def __init__(
        self,
        statement: RevokePrivileges,
        grantee: Account,
        accounts: Accounts,
        *,
        may_revoke_any: bool,
        hides_names: bool,
    ) -> None:
        """Find the grants that the statement removes.

        If `may_revoke_any` is False, the revoking user lacks the general privilege to revoke, and only holds the named
        privileges WITH GRANT OPTION. `hides_names` is the setting `require_read_schema`.
        """
        self._statement = statement
        self._grantee = grantee
        self._holders = accounts.holders(grantee)
        self._place = place_of(statement.path)
        self._hides_names = hides_names
        named = statement.privileges
        if statement.only_held and set(named) >= CURRENT_PRIVILEGES.keys():
            named = (*named, BACKUP)
        # GRANT ALL does not grant BACKUP, but REVOKE ALL must leave nothing.
        meant = (ALL, BACKUP) if statement.is_all or ALL in named else named
        self._meant_rights = _own_rights_of(meant)
        revoked = meant if may_revoke_any else named
        revoked_rights = _own_rights_of([*revoked, *(GRANT_OPTIONS[each] for each in revoked if each in GRANT_OPTIONS)])
        self._ended = {
            privilege
            for path, privilege in grantee.grants
            if is_prefix(self._place, path) and own_rights(privilege) <= revoked_rights
        }

    def change(self) -> AccountChange:
        """Return the account change that removes the grants.

        Raises `AccountRefused` if the grantee has none to remove, or none for one of the named privileges. For a group
        of privileges such as ALL, one grant is enough.
        """
        statement = self._statement
        ended_rights = _own_rights_of(self._ended)
        unmatched = [each for each in statement.privileges if own_rights(each).isdisjoint(ended_rights)]
        is_group = statement.only_held or ALL in statement.privileges
        if not self._ended or (unmatched and not is_group):
            raise self._refusal(unmatched, is_group=is_group)
        kind = Change.REVOKE_FROM_USER if statement.grantee is Grantee.USER else Change.REVOKE_FROM_ROLE
        return AccountChange(kind, statement.name, f"{self._place}.**", privileges=tuple(sorted(self._ended)))

    def warning(self, after: Accounts) -> str:
        """Return a warning that names the grants through which the grantee keeps the access.

        The warning may also say that revoking READ_SCHEMA hides nothing while `require_read_schema` is off. It is "" if
        there is nothing to warn of.
        """
        is_user = self._statement.grantee is Grantee.USER
        grantee = (after.user if is_user else after.role)(self._grantee.name)
        kept = "" if grantee is None else self._grants_with(self._meant_rights, after.holders(grantee))
        parts = [f"{self._grantee.name} keeps access to {self._path_text} through {kept}"] if kept else []
        if not self._hides_names and not self._statement.only_held and READ_SCHEMA in self._statement.privileges:
            parts.append("every user sees all names, because the setting require_read_schema is off")
        return "; ".join(parts)

    @property
    def _path_text(self) -> str:
        return current_path_text(self._statement.path)

    def _refusal(self, unmatched: Sequence[str], *, is_group: bool) -> AccountRefused:
        name = self._grantee.name
        what = "any of these privileges" if is_group else unmatched[0]
        kept = self._grants_with(self._meant_rights, self._holders)
        if not kept:
            return AccountRefused(f"nothing was revoked: {name} does not have {what} on {self._path_text}")
        return AccountRefused(
            f"nothing was revoked: {name} has no grant of {what} at or below {self._path_text}, and keeps access "
            f"through {kept}. Revoke such a grant or role as a whole, and grant again what {name} still needs"
        )

    def _grants_with(self, rights: frozenset[str], holders: Sequence[Account]) -> str:
        """List, for a message, the grants that give any of these rights anywhere on the revoked path.

        The first of the `holders` is the grantee, and the others are its roles. Grants beyond the first
        `_GRANTS_SHOWN_MAX_COUNT` are only counted. READ_SCHEMA is ignored while `require_read_schema` is off.
        """
        if not self._hides_names:
            rights -= {READ_SCHEMA}
        # No grant covers a pattern such as `root.*.a`, but its paths lie below the nodes before the wildcard.
        place = ".".join(takewhile(lambda node: not is_wildcard(node), nodes_of(self._place)))
        found = [
            f"{privilege} on {current_path_text(path)}{'' if holder is holders[0] else f' of the role {holder.name}'}"
            for holder in holders
            for path, privilege in holder.grants
            if (is_prefix(place_of(path), place) or is_prefix(place, path)) and rights & rights_of(privilege)
        ]
        hidden_count = len(found) - _GRANTS_SHOWN_MAX_COUNT
        more = [f"and {hidden_count} more that LIST PRIVILEGES shows"] if hidden_count > 0 else []
        return ", ".join([*found[:_GRANTS_SHOWN_MAX_COUNT], *more])


def _own_rights_of(privileges: Iterable[str]) -> frozenset[str]:
    return frozenset(right for privilege in privileges for right in own_rights(privilege))
