"""Seeds that once found something: every short run begins with them.

What a seed plays changes with everything that draws or sends, so each finding has a test of its own besides.
"""

GROUP_SEEDS = {
    9656: "a voter whose replica was dropped before it acknowledged its promotion was never sent anything again",
    13489: "a removed member came to lead when all had restarted: the invariant was stricter than the design",
    208383251: "the majority needed a follower that fetched its log entry by entry, which did not count as progress",
}

CLUSTER_SEEDS = {
    92: "syncs of a slow disk went on after the faults had ended, and used up the time to converge",
    149: "readers were counted as left open before they had been idle for long enough",
    406: "the same",
    721: "the same",
    217: "the same; and a follower with a full disk refused writes, so a node outside its group never found the leader",
    376: "a query that arrived 13 s late opened a reader just before the readers were counted",
    256: "a node that was removed while it joined took a new identifier and came back; the watch lost sight of its log",
    296: "an initial member was removed before it had bootstrapped its group, which then never had a majority",
    491: "many unknown writes: the search for an order ran out of its budget",
    544: "a node that had not learned of its removal asked seed nodes that were all removed: nobody corrected its list",
    8: "a removal waited for a dead node, too few stayed to remove that one, and no new node could join meanwhile",
    23: "a node outside a group sent every write to the dead header first",
    39: "a restarted leader did not serve the files of its install; a dead node was not removed while slots moved",
    71: "the simulator flushed a new replica that had no membership yet",
    1000127: "the simulator did not restart a node that it had paused between the signal to stop and its next turn",
    1000326: "a crashed process of the simulator left work in the background queue, which then never ran again",
    1000342: "the same",
    1000620: "a flipped bit in the footer of a data file went unnoticed, because the file was opened after the start",
    95120083: "two groups went back to their headers while the messages of an idle cluster were counted",
}
