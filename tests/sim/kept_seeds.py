"""Seeds that once found a bug of the product.

Every short run plays the group seeds, in addition to its new seeds. The cluster seeds are long tests.
What a seed plays changes with everything that draws or sends, so each bug also needs a test of its own.
A seed that only found a mistake of the simulator is not kept.
"""

GROUP_SEEDS = {
    9656: "a voter whose replica was dropped before it acknowledged its promotion was never sent anything again",
    13489: "a removed member came to lead when all had restarted: the invariant was stricter than the design",
    208383251: "the majority needed a follower that fetched its log entry by entry, which did not count as progress",
}

CLUSTER_SEEDS = {
    8: "a removal waited for a dead node, too few stayed to remove that one, and no new node could join meanwhile",
    23: "a node outside a group sent every write to the dead header first",
    39: "a restarted leader did not serve the files of its install; a dead node was not removed while slots moved",
    217: "a follower with a full disk refused writes, so a node outside its group never found the leader",
    296: "an initial member was removed before it had bootstrapped its group, which then never had a majority",
    544: "a node that had not learned of its removal asked seed nodes that were all removed: nobody corrected its list",
    90246: "a reader that had met a damaged file stayed open, so the files that the repair replaced were never removed",
    1000620: "a flipped bit in the footer of a data file went unnoticed, because the file was opened after the start",
}
