"""Which nodes form the cluster, and which of them hold which data.

`roster` lists the nodes and their states, `ring` and `zones` arrange them into data groups, `table` gives each slot to
a group, and `moves` hands slots from one group to another. All are pure values that every node computes alike.
"""
